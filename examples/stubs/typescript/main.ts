// Makes each call that an application needs, through the stubs that ts-proto generates. The argument is the address of
// a key-value store: either a replica without keys, or the proxy "pbft serve". See docs/api.md.
import { randomInt } from "node:crypto";

import { credentials, type ServiceError, status } from "@grpc/grpc-js";

import {
  ClientServiceClient,
  GetClientInfoRequest,
  type GetClientInfoResponse,
  GetOutcomeRequest,
  type GetOutcomeResponse,
  SubmitRequest,
  type SubmitResponse,
} from "./gen/pbft/v1/client";
import { FollowRequest, type FollowResponse, FollowServiceClient } from "./gen/pbft/v1/follow";
import { ReadRequest, type ReadResponse, ReadServiceClient } from "./gen/pbft/v1/read";

const client = "ts-stub";
const address = process.argv[2] ?? "localhost:30000";
const requests = new ClientServiceClient(address, credentials.createInsecure());
const reads = new ReadServiceClient(address, credentials.createInsecure());
const feeds = new FollowServiceClient(address, credentials.createInsecure());

async function main(): Promise<void> {
  const written = await submit("put colour green");
  console.log("Submit:", text(written.result));

  const query = GetOutcomeRequest.create({ client, number: written.number });
  const outcome = await call<GetOutcomeResponse>((done) => requests.getOutcome(query, done));
  console.log("GetOutcome:", text(outcome.result));

  const read = ReadRequest.create({ op: Buffer.from("get colour") });
  const answer = await call<ReadResponse>((done) => reads.read(read, done));
  console.log("Read:", text(answer.result));

  // A feed has no end by default. The limit ends this one after its first page.
  const feed = feeds.follow(FollowRequest.create({ from: { batch: written.n }, limitBytes: 1 }));
  for await (const page of feed as AsyncIterable<FollowResponse>) {
    for (const entry of page.entries) {
      console.log("Follow:", text(entry.op));
    }
  }
}

/** Has an operation executed under the client's next free number. */
async function submit(op: string): Promise<SubmitResponse> {
  const query = GetClientInfoRequest.create({ client });
  const info = await call<GetClientInfoResponse>((done) => requests.getClientInfo(query, done));

  // Another run may pick the same number for the same operation. The random session tells the two requests apart.
  const session = randomInt(1, 2 ** 48);
  const request = SubmitRequest.create({ client, session, number: info.next, op: Buffer.from(op) });
  for (;;) {
    try {
      return await call<SubmitResponse>((done) => requests.submit(request, done));
    } catch (error) {
      // Only this error makes a new number safe. After any other, a retry must send the request unchanged.
      if ((error as ServiceError).code !== status.ALREADY_EXISTS) {
        throw error;
      }
      request.number++;
    }
  }
}

/** Turns a call with a callback into a promise. */
function call<T>(start: (done: (error: ServiceError | null, response: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => start((error, response) => (error ? reject(error) : resolve(response))));
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString();
}

main().catch((error: unknown) => {
  console.error(String(error));
  process.exitCode = 1;
});
