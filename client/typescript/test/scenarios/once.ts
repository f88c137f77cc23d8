// Programs name their writes with idempotency keys, and repeat them.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";

import { digest } from "../../src/crypto.js";
import { fromHex, toBase64, toBytes } from "../../src/encoding.js";
import { loadConfig } from "../../src/node.js";
import { eventually, PROXY } from "../support/cluster.js";
import { GROUPS, SINGLY, unique } from "../support/programs.js";
import { edit, honest, LIES, Relay } from "../support/relay.js";
import { balance, openAccount, type Scenarios } from "../support/scenario.js";

export const once: Scenarios = {
  async "a named write is executed once, wherever it is repeated"(open, cluster) {
    const programs = await Promise.all([open(), open({ urls: [PROXY] }), open({ clientId: undefined })]);
    const [first = assert.fail()] = programs;
    const account = await openAccount(first);
    const [op, options] = [`deposit ${account} 1`, { idempotencyKey: `Rechnung № ${account}` }];

    const receipts = await Promise.all([...programs, ...programs].map((program) => program.submit(op, options)));
    await cluster.pbft("--key", "north.pem", "submit", "--idempotency-key", options.idempotencyKey, op);

    assert.equal(await balance(first, account), 1);
    assert.equal(receipts.filter(({ repeated }) => !repeated).length, 1);
    assert.equal(new Set(receipts.map(({ client, number, batch }) => `${client} ${number} ${batch}`)).size, 1);
    for (const { proof } of GROUPS ? [] : receipts) {
      assert.equal((await first.verify(proof, { config: cluster.path("founding.yaml") })).text, "OK");
    }
  },

  async "a repeat gets a long result in full"(open) {
    const options = { idempotencyKey: unique(), check: false };
    const { text = "" } = await (await open()).submit("help", options);
    assert.ok(text.length > 40);
    assert.equal((await (await open()).submit("help", options)).text, text);
  },

  async "a named write takes one call, like any other"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const account = await openAccount(program);

    relay.calls.length = 0;
    for (let i = 0; i < 3; i++) await program.submit(`deposit ${account} 1`, { idempotencyKey: unique() });

    // Every call has the members confirmed if that was last done some seconds ago.
    const subjects = relay.calls.map(({ subject }) => subject).filter((subject) => subject !== "SUBJECT_NUMBERS");
    assert.deepEqual(subjects, [undefined, undefined, undefined]);
  },

  async "the record of a key makes up for a result that a relay withholds"(open, cluster, t) {
    const { clusterId } = await loadConfig(cluster.path("pbft.yaml"));
    const hashed = toBase64(await digest("value", fromHex(clusterId), toBytes("OK")));
    const relay = await Relay.start(t);
    const program = await open({ ...SINGLY, urls: [relay.url] });
    const account = await openAccount(program);

    relay.otherwise = edit(({ result }) =>
      result === btoa("OK") ? { result: "", tombstone: { digest: hashed } } : {},
    );
    const { text, repeated } = await program.submit(`deposit ${account} 1`, { idempotencyKey: account });
    assert.deepEqual([text, repeated], ["OK", false]);
    assert.ok(relay.calls.some(({ subject }) => subject === "SUBJECT_KEY"));
  },

  async "a replayed error says that it is one"(open) {
    const program = await open();
    const options = { idempotencyKey: unique() };
    await assert.rejects(program.submit("deposit north/nobody 1", options), { message: /^(?!.*new key).*ERROR/ });
    await assert.rejects(program.submit("deposit north/nobody 1", options), { message: /ERROR.*use a new key/ });
  },

  async "an idempotency key is refused for another operation, and if it is malformed"(open) {
    const program = await open();
    const account = await openAccount(program);
    const options = { idempotencyKey: account };
    await program.submit(`deposit ${account} 1`, options);

    await assert.rejects(program.submit(`deposit ${account} 2`, options), {
      name: "RefusedError",
      code: "FAILED_PRECONDITION",
      message: /earlier write under this key was executed, so only a different write needs a new key/,
    });
    for (const idempotencyKey of ["", "a\nb", "k".repeat(256)]) {
      await assert.rejects(program.submit(`deposit ${account} 4`, { idempotencyKey }), { name: "ConfigError" });
    }
    assert.equal(await balance(program, account), 1);
  },

  async "a relay cannot have a named write executed twice, or forge the result of a repeat"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ ...SINGLY, urls: [relay.url] });
    const account = await openAccount(program);
    const [op, options] = [`deposit ${account} 1`, { idempotencyKey: account }];

    relay.otherwise = (call, forward) => forward({ ...call, ...{ idempotency_key: undefined } });
    await assert.rejects(program.submit(op, options), { name: "UnknownOutcomeError" });
    relay.otherwise = honest;
    assert.equal(await balance(program, account), 0);
    const { batch } = await program.submit(op, options);

    for (const lie of [LIES["another result"], LIES["too few signatures"], LIES["a lost reply"]]) {
      relay.otherwise = (call, forward, earlier) => {
        if (call.subject !== "SUBJECT_KEY") return forward(call);
        relay.otherwise = honest;
        return lie(call, forward, earlier);
      };
      const repeat = await program.submit(op, options);
      assert.deepEqual([repeat.text, repeat.batch, repeat.repeated], ["OK", batch, true]);
      assert.equal(relay.otherwise, honest);
    }
    assert.equal(await balance(program, account), 1);
  },
};

/** These need a cluster that keeps very little history. */
export const onceWithoutHistory: Scenarios = {
  async "a repeat is answered although its receipt has been deleted"(open) {
    const [before, after] = [await open(), await open()];
    const [op, options] = ["put once 1", { idempotencyKey: unique() }];
    const first = await before.submit(op, options);

    // The results of these are too long to be kept with their keys.
    const [refused, refusedKey] = ['{"op":"put","colour":"red"}', { idempotencyKey: unique() }];
    const [lost, lostKey, swapKey] = ["cas long a b", { idempotencyKey: unique() }, { idempotencyKey: unique() }];
    await before.put(["long", "v".repeat(5000)]);
    await before.submit(refused, { ...refusedKey, check: false });
    await before.cas(["long", "a", "b"], swapKey);
    const last = await before.submit(lost, { ...lostKey, check: false });

    await eventually(async () => {
      for (let i = 0; i < 16; i++) await after.put(["filler", randomBytes(50_000).toString("hex")]);
      await assert.rejects(before.receipt(last.number), { code: "OUT_OF_RANGE" });
    });

    const repeat = await after.submit(op, options);
    assert.deepEqual([repeat.text, repeat.batch, repeat.repeated], ["OK", first.batch, true]);

    assert.match(
      (await after.submit(refused, { ...refusedKey, check: false })).text ?? "",
      /^ERROR field .*the rest of this result is gone/,
    );
    await assert.rejects(after.submit(refused, refusedKey), { name: "ApplicationError" });
    assert.equal(await after.cas(["long", "a", "b"], swapKey), false);

    await assert.rejects(after.submit(lost, lostKey), { name: "ApplicationError", message: /MISMATCH/ });
    const { text, beginning } = await after.submit(lost, { ...lostKey, check: false });
    assert.ifError(text);
    assert.ok(beginning);
  },
};
