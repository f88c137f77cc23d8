// Makes each call that an application needs, through the stubs that ts-proto generates. The argument is the address of
// a key-value store: either a replica without keys, or the proxy "pbft serve". See docs/api.md.
import { randomUUID } from "node:crypto";
import { setTimeout } from "node:timers/promises";

import { credentials, type ServiceError, status } from "@grpc/grpc-js";

import {
  ClientServiceClient,
  GetOutcomeRequest,
  type GetOutcomeResponse,
  SubmitRequest,
  type SubmitResponse,
} from "./gen/pbft/v1/client";
import { FollowRequest, type FollowResponse, FollowServiceClient } from "./gen/pbft/v1/follow";
import { ReadRequest, type ReadResponse, ReadServiceClient } from "./gen/pbft/v1/read";

const maxAttempts = 10;
const passing = [status.DEADLINE_EXCEEDED, status.UNAVAILABLE, status.RESOURCE_EXHAUSTED];
const address = process.argv[2] ?? "localhost:30000";
const requests = new ClientServiceClient(address, credentials.createInsecure());
const reads = new ReadServiceClient(address, credentials.createInsecure());
const feeds = new FollowServiceClient(address, credentials.createInsecure());

async function main(): Promise<void> {
  const written = await submit("put colour green", randomUUID());
  console.log("Submit:", text(written.result));

  const query = GetOutcomeRequest.create({ client: written.client, number: written.number, session: written.session });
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

/** Repeats the same call until it is answered. The key makes sure that the operation is executed only once. */
async function submit(op: string, idempotencyKey: string): Promise<SubmitResponse> {
  const request = SubmitRequest.create({ op: Buffer.from(op), idempotencyKey });
  for (let attempt = 1; ; attempt++) {
    try {
      return await call<SubmitResponse>((done) => requests.submit(request, done));
    } catch (error) {
      if (!passing.includes((error as ServiceError).code) || attempt === maxAttempts) {
        throw new Error(`the write with the idempotency key ${idempotencyKey} has failed: ${String(error)}`);
      }
      await setTimeout(1000);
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
