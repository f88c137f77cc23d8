// A web application with eight workers, for tools/libraries/test_deployed.py. It submits the body of each request, and
// responds with the receipt. Its argument is the port.

import cluster from "node:cluster";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { connect, NumberTakenError, type Receipt, type SignedRequest, UnknownOutcomeError } from "../../src/node.js";

const client = await connect({ config: "pbft.yaml", key: "shop.pem" });

/** Executes an operation exactly once without an idempotency key, as docs/reference/requests.md describes. */
async function submit(op: string, request?: SignedRequest): Promise<Receipt> {
  try {
    return await (request ? client.send(request) : client.submit(op));
  } catch (error) {
    // Only the errors of send can be retryable here.
    if (error instanceof UnknownOutcomeError && (!request || error.retryable)) return submit(op, error.request);
    if (error instanceof NumberTakenError) return submit(op);
    throw error;
  }
}

if (cluster.isPrimary) {
  await submit("open shop/till");
  // With round robin, a connection hangs for ever if its worker is killed while the primary hands it over.
  cluster.schedulingPolicy = cluster.SCHED_NONE;
  for (let i = 0; i < 8; i++) cluster.fork();
  cluster.on("exit", () => cluster.fork());
} else {
  createServer((request, response) => {
    text(request)
      .then(submit)
      .then((done) => client.receipt(done.number, { clientId: done.client }))
      .then(({ proof }) => response.setHeader("Worker", process.pid).end(proof))
      .catch((error: unknown) => response.writeHead(500).end(String(error)));
  }).listen(Number(process.argv[2]), "127.0.0.1");
}
