// Drops three clients without closing them, for tools/libraries/test_runtimes.py. It needs the flag --expose-gc.

import { setTimeout } from "node:timers/promises";

import { type Client, connect } from "../../src/node.js";

/** Starts some work with a new client, and returns only a weak reference to that. */
async function drop(work: (client: Client) => unknown): Promise<WeakRef<Client>> {
  const client = await connect({ config: "pbft.yaml", key: "shop.pem" });
  await work(client);
  return new WeakRef(client);
}

async function follow(client: Client): Promise<void> {
  for await (const item of client.mirror("dropped/news")) {
    if (item.type === "put") return console.log(item.value);
  }
}

const holder = await drop((client) => client.lock("dropped/lock"));
await drop((client) => void follow(client));
const idle = await drop((client) => client.get("dropped/lock"));
do {
  await setTimeout(100);
  globalThis.gc?.();
} while (idle.deref());

// The holder's connections must still work too.
await holder.deref()?.put("dropped/news", "only the idle client was collected");
holder.deref()?.close();
