// Makes writes for tools/libraries/cost.py, and prints its CPU time in seconds. The arguments are the library's
// node.js, which may be that of a release, the number of calls in flight, and the number of writes for each of them.

import type * as Library from "../../src/node.js";

const [library = "", inFlight, each] = process.argv.slice(2);
const { connect } = (await import(library)) as typeof Library;
const client = await connect({ config: "pbft.yaml", key: "shop.pem", timeout: 300_000 });

async function write(_: unknown, caller: number): Promise<void> {
  for (let i = 0; i < Number(each); i++) {
    const { text } = await client.submit(`put ${caller}/${i} ${"v".repeat(64)}`);
    if (text !== "OK") throw new Error(`a put returned ${text}`);
  }
}

const before = process.cpuUsage();
await Promise.all(Array.from({ length: Number(inFlight) }, write));
const { user, system } = process.cpuUsage(before);
console.log((user + system) / 1e6);
client.close();
