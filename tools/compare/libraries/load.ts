// Makes calls through the TypeScript library or npm's etcd3. ../generator.go describes the input and the output.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Etcd3 } from "etcd3";

import { connect } from "../../../client/typescript/src/node.js";

interface Order {
  URL: string;
  Certificate: string;
  ClientID: string;
  Ungrouped: boolean;
  Call: "put" | "get" | "lock";
  Keys: number;
  Count: number;
  Fillers: string[];
}

interface Store {
  /** Returns the value of a key, with a linearizable read. */
  get(key: string): Promise<string | null | undefined>;
  /** Stores a value, and throws unless the answer shows that this has happened. */
  put(key: string, value: string): Promise<void>;
  /** Takes a lock, and releases it. */
  lock(key: string): Promise<void>;
}

/** This keeps a call that fails immediately from being retried at full speed. */
const ERROR_PAUSE_MS = 10;

async function replicas(order: Order): Promise<Store> {
  const key = order.ClientID.replace(/\/.*/, "") + ".pem";
  const service = order.Ungrouped ? false : undefined;
  const client = await connect({ config: "pbft.yaml", key, clientId: order.ClientID, service });

  return {
    get: (key) => client.get(key),
    async put(key, value) {
      const receipt = await client.put(key, value, { idempotencyKey: randomUUID() });
      if (receipt.text !== "OK" || receipt.repeated) throw new Error("a put was not executed for the first time");
    },
    async lock(key) {
      const lock = await client.lock(key);
      await lock.release();
    },
  };
}

function etcd(order: Order): Store {
  const certificate = readFileSync(order.Certificate);
  const privateKey = readFileSync(`${order.Certificate}.key`);
  const client = new Etcd3({
    hosts: order.URL,
    credentials: { rootCertificate: certificate, certChain: certificate, privateKey },
    grpcOptions: { "grpc.enable_http_proxy": 0 },
  });

  return {
    get: (key) => client.get(key).string(),
    async put(key, value) {
      const { header } = await client.put(key).value(value).exec();
      if (!(Number(header.revision) > 0)) throw new Error("the answer to a put names no revision");
    },
    lock: () => Promise.reject(new Error("etcd's locks are measured in Go")),
  };
}

const stores = new Map<string, Store>();

async function storeFor(order: Order): Promise<Store> {
  const name = JSON.stringify([order.URL, order.ClientID, order.Ungrouped]);
  const store = stores.get(name) ?? (order.URL ? etcd(order) : await replicas(order));
  stores.set(name, store);
  return store;
}

function microseconds(): number {
  return Number(process.hrtime.bigint() / 1000n);
}

/** The callers of one load. They share a client, and each keeps one call in flight. */
class Callers {
  readonly #calls: [number, number][] = [];
  readonly #errors: Record<string, number> = {};
  #running: Promise<void>[] = [];
  #stopped = false;

  constructor(
    readonly order: Order,
    readonly store: Store,
  ) {}

  /** Resolves once every caller has finished a call, or as many as the order counts. */
  async start(): Promise<void> {
    const callers = this.order.Fillers.map((filler) => ({ filler, first: this.#firstCalls(filler) }));
    this.#running = callers.map(async ({ filler, first }) => {
      await first;
      while (!this.order.Count && !this.#stopped) await this.#record(filler);
    });
    await Promise.all(callers.map(({ first }) => first));
  }

  async stop(): Promise<object> {
    this.#stopped = true;
    await Promise.all(this.#running);
    return { Calls: this.#calls, Errors: this.#errors };
  }

  async #firstCalls(filler: string): Promise<void> {
    for (let i = 0; i < (this.order.Count || 1); i++) await this.#record(filler);
  }

  async #record(filler: string): Promise<void> {
    const began = microseconds();
    try {
      await this.#call(filler);
      this.#calls.push([began, microseconds()]);
    } catch (error) {
      const text = String(error);
      this.#errors[text] = (this.#errors[text] ?? 0) + 1;
      await sleep(ERROR_PAUSE_MS);
    }
  }

  async #call(filler: string): Promise<void> {
    const key = "k" + String(Math.floor(Math.random() * this.order.Keys)).padStart(5, "0");
    if (this.order.Call === "put") return this.store.put(key, key + filler);
    if (this.order.Call === "lock") return this.store.lock(`lock/${randomUUID()}`);

    const value = await this.store.get(key);
    if (value?.length !== key.length + filler.length || !value.startsWith(key)) {
      throw new Error("a get did not return the value of its key");
    }
  }
}

console.log("{}");
let callers: Callers | undefined;
for await (const line of createInterface({ input: process.stdin })) {
  if (callers) {
    console.log(JSON.stringify(await callers.stop()));
    callers = undefined;
  } else {
    const order = JSON.parse(line) as Order;
    callers = new Callers(order, await storeFor(order));
    await callers.start();
    console.log("{}");
  }
}
process.exit();
