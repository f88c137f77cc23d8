// Does in Node.js or Deno what tools/libraries/green.py does under eventlet.

import { connect } from "../../src/node.js";

const prefix = `${process.argv[2]}/`;
const client = await connect({ config: "pbft.yaml", key: "shop.pem" });
const times = <T>(length: number, work: () => Promise<T>) => Promise.all(Array.from({ length }, work));

async function count(): Promise<number> {
  const lock = await client.lock(`${prefix}lock`);
  const value = Number((await client.get(`${prefix}count`)) ?? 0) + 1;
  await client.put(`${prefix}count`, String(value));
  await lock.release();
  return value;
}

console.log(`[${(await times(5, count)).sort().join(", ")}]`);
console.log(String(Math.max(...(await times(50, () => client.add(`${prefix}sum`, 1))).map(Number))));
for await (const item of client.mirror(`${prefix}sum`)) {
  if (item.type !== "put") continue;
  console.log(item.value);
  break;
}
client.close();

// The program must end although this client is not closed.
const named = await connect({ config: "named.yaml", key: "shop.pem" });
console.log(String(await named.add(`${prefix}sum`, 1)));
