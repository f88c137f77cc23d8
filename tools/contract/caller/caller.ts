// Makes one call with the TypeScript library. The file ../libraries_test.go describes the arguments and the output.

import { connect, NumberTakenError, UnknownOutcomeError } from "../../../client/typescript/src/node.js";
import type { Receipt, SignedRequest } from "../../../client/typescript/src/node.js";

const [action, clientId = "", op = "", milliseconds, stored] = process.argv.slice(2);
const client = await connect({ config: "pbft.yaml", key: "shop.pem", clientId, timeout: Number(milliseconds) });

async function send(request: SignedRequest): Promise<Receipt> {
  try {
    return await client.send(request);
  } catch (error) {
    if (!(error instanceof UnknownOutcomeError) || error.retryable) throw error;
    // The request is still open, but the key that signed it has been replaced.
    return client.send(request, { signAgain: true });
  }
}

async function call(): Promise<Record<string, string | undefined>> {
  if (action === "prepare") return { verdict: "unknown", request: JSON.stringify(await client.sign(op)) };
  if (action === "read") return { verdict: "executed", result: (await client.read(op)).text };

  try {
    const receipt = stored ? await send(JSON.parse(stored) as SignedRequest) : await client.submit(op);
    return { verdict: "executed", result: receipt.text };
  } catch (error) {
    if (error instanceof NumberTakenError) return { verdict: "never" };
    if (!(error instanceof UnknownOutcomeError) || !error.retryable) throw error;
    return { verdict: "unknown", request: JSON.stringify(error.request), message: error.message };
  }
}

console.log(JSON.stringify(await call()));
client.close();
