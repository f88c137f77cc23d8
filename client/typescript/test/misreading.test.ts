import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { toBytes } from "../src/encoding.js";
import { Client, ConfigError } from "../src/index.js";
import { checkOptions } from "../src/safeguards.js";

await test("only containers of bytes are taken for bytes", () => {
  const bytes = Uint8Array.of(1, 255);
  const foreign: unknown = runInNewContext("Uint8Array.of(1, 255)");
  for (const data of [[1, 255], bytes.buffer, Buffer.from(bytes), Int8Array.of(1, -1), foreign]) {
    assert.deepEqual(toBytes(data as never), bytes);
  }

  const lists = [["user", "ann"], ["1"], [256], [-1], [0.5], [null], [[1]], new Array(2), Uint16Array.of(1, 2)];
  for (const data of [...lists, { length: 2 }, { byteLength: 2 }, new DataView(bytes.buffer), () => 1, 5, null]) {
    assert.throws(() => toBytes(data as never), ConfigError);
  }
});

await test("every write refuses options that would drop a safeguard", async (t) => {
  const replicas = [{ key: `MCowBQYDK2VwAyEA${"a".repeat(42)}A=`, host: "127.0.0.1", port: 1, votes: true }];
  const config = { clusterId: "1".repeat(64), epoch: 0, clientWindow: 64, replicas };
  const client = new Client({ config, urls: ["http://127.0.0.1:1"] });
  t.after(() => client.close());

  const writes = [
    (options: never) => client.submit("put a b", options),
    (options: never) => client.sign("put a b", options),
    (options: never) => client.send({} as never, options),
    (options: never) => client.put("a", "b", options),
    (options: never) => client.delete("a", options),
    (options: never) => client.cas("a", "b", "c", options),
    (options: never) => client.add("a", 1, options),
    (options: never) => client.atomic([{ op: "delete", key: "a" }], options),
    (options: never) => client.lock("a", options),
  ];
  const names = `idempotency_key idempotencykey Idempotency-Key idempotentKey idempotenceKey indempotencyKey
    ttl TTL ttl_seconds ttlseconds ttlMs keepTTL expireIn expires_at expiry EX maxAge timeToLive
    condition Conditions preconditions if ifAbsent if_not_exists If-Match onlyIf exists NX prevValue minimum`;
  const misspelt = names.split(/\s+/).map((name) => ({ [name]: 1 }));

  for (const write of writes) {
    for (const options of [null, 30, "key-1", [], new Map(), new Date(), { check: [] }, ...misspelt]) {
      await assert.rejects(write(options as never), { name: "ConfigError", message: /must be|would ignore/ });
    }
  }

  const ignored = { name: "ConfigError", message: /would ignore/ };
  await assert.rejects(client.put("a", "b", { conditions: [] } as never), ignored);
  await assert.rejects(client.cas("a", "b", "c", { ttlSeconds: 1 } as never), ignored);
  await assert.rejects(client.atomic([{ op: "delete", key: "a" }], { ttlSeconds: 1 } as never), ignored);
  await assert.rejects(client.lock("a", { idempotencyKey: "task-17" } as never), ignored);

  const untyped = client as unknown as Record<string, (...given: unknown[]) => Promise<unknown>>;
  const counts = { submit: 1, sign: 1, send: 1, put: 2, delete: 1, cas: 3, add: 2, atomic: 1, lock: 1 };
  for (const [method, count] of Object.entries(counts)) {
    for (const surplus of [{ conditions: [] }, { ttlSeconds: 1 }, { idempotencyKey: "k" }]) {
      await assert.rejects(async () => untyped[method]?.(...new Array<string>(count).fill("1"), {}, surplus), ignored);
    }
  }
});

await test("other options are ignored, and inherited ones are obeyed", () => {
  const others = { traceId: 1, throttle: 1, settlement: 1, seconds: 1, maxRetries: 1, identity: 1, ttl: undefined };
  const options = Object.assign(Object.create({ idempotencyKey: "k" }) as { idempotencyKey?: string }, others);
  assert.equal({ ...checkOptions("put", options, "idempotencyKey") }.idempotencyKey, "k");
});
