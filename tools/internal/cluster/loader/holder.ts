// Competes for a lock with the TypeScript library. tools/faults/locks_holders.go describes its arguments and output.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

import { connect, type Lock, LockLostError } from "../../../../client/typescript/src/node.js";

async function hold(lock: Lock, keepFile: string): Promise<void> {
  for (let checks = 0; checks < 10 || existsSync(keepFile); checks++) {
    const before = Date.now();
    if (!lock.held()) return;
    console.log(`held ${lock.fence} ${before * 1000} ${(Date.now() + 1) * 1000}`);
    await setTimeout(20);
  }
}

const [name = "", key = "", ttl] = process.argv.slice(2);
const client = await connect({ config: "pbft.yaml", key: `${name}.pem` });
for (;;) {
  const lock = await client.lock(key, { ttlSeconds: Number(ttl) });
  await hold(lock, `${name}.keep`);
  await lock.release().catch((error: unknown) => {
    if (!(error instanceof LockLostError)) throw error;
  });
  await setTimeout(1000);
}
