import assert from "node:assert/strict";

import { unique } from "../support/programs.js";
import type { Scenarios } from "../support/scenario.js";

/** No lock of these scenarios lapses on a slow machine. */
const lasting = { ttlSeconds: 3600 };

export const store: Scenarios = {
  async "a counter has a bound and an expiry, and the command can repeat its add"(open, cluster) {
    const [program, key] = [await open(), unique()];
    const limit = { min: -2, ttlSeconds: 3600 };
    assert.equal(await program.add([key, -1], { ...limit, idempotencyKey: key }), "-1");
    const flags = ["--key=north.pem", "--min=-2", "--ttl=1h", `--idempotency-key=${key}`];
    assert.equal(await cluster.pbft("add", ...flags, "--", key, "-1"), "-1");

    assert.equal(await program.add([key, -1], limit), "-2");
    await assert.rejects(program.add([key, -1], limit), { name: "ConditionError", step: 0, key });
    await assert.rejects(program.add([key, 0.5]), { name: "ConfigError" });
    await program.delete(key);

    await program.atomic([{ op: "add", key, amount: 7, ttlSeconds: 0.000001 }]);
    assert.equal(await program.add([key, 1]), "1");
    await program.delete(key);
  },

  async "a page begins after a key, ends at its limit, and may have values"(open) {
    const [program, prefix] = [await open(), `${unique()}/`];
    const keys = ["a", "b c", "d"].map((name) => prefix + name);
    for (const key of keys) await program.put([key, `${key}!`]);

    assert.deepEqual(await program.page(prefix), { keys, values: [], more: false });
    assert.deepEqual(await program.page(prefix, { after: keys[0], limit: 1, values: true }), {
      keys: [`${prefix}b c`],
      values: [`${prefix}b c!`],
      more: true,
    });
    for (const limit of [0, 1001, 1.5]) await assert.rejects(program.page(prefix, { limit }), { name: "ConfigError" });
    for (const key of keys) await program.delete(key);
  },

  async "a lock has one holder at a time, and a former one leaves it alone"(open, cluster) {
    const [program, other, key] = [await open(), await open(), unique()];
    const first = await program.lock(key, lasting);
    assert.deepEqual([first.fence, await other.get(key)], [1, first.token]);

    const locked = { name: "LockedError" };
    await assert.rejects(other.lock(key, { ...lasting, wait: false }), locked);
    await assert.rejects(cluster.pbft("--key=north.pem", "lock", "--try", key, "--", "true"), { code: 8 });

    const waiting = other.lock(key, lasting);
    assert.equal(await program.release(first.token), true);
    const second = await waiting;

    await program.delete(key);
    const third = await program.lock(key, { ...lasting, counter: `${key}/fence` });
    assert.equal(await other.release(second.token), false);
    assert.deepEqual([second.fence, third.fence, await program.release(third.token)], [2, 3, true]);
    assert.ifError(await program.get(key));
    await program.delete(`${key}/fence`);
  },

  async "a lock that cannot work fails at once"(open) {
    const program = await open();
    await assert.rejects(program.lock(unique(), { ttlSeconds: 19 }), { name: "ConfigError", message: /least 19\.5,/ });
    await assert.rejects(program.lock("web/lock", lasting), { name: "ApplicationError", message: /permission denied/ });
  },
};
