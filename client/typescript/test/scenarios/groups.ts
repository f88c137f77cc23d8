// Concurrent gets share a question, and concurrent writes a group.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import type * as Library from "../../src/node.js";
import { PORT, PROXY, type TestCluster } from "../support/cluster.js";
import { LANGUAGES, opener, type Program, unique } from "../support/programs.js";
import { honest, type Lie, numbersIn, Relay } from "../support/relay.js";
import type { Scenarios } from "../support/scenario.js";
import { range } from "../support/steps.js";

const GROUPING = { groupWrites: true };
const add = (key: string) => JSON.stringify({ op: "add", key, amount: 1 });
export const counted = (count: number) => range(count).map((i) => Number(i) + 1);
export const ascending = (sums: string[]) => sums.map(Number).sort((a, b) => a - b);

/** Adds 1 to a counter several times at once, with an idempotency key every other time, and returns the sums. */
export function addAtOnce(program: Program, key: string, count: number): Promise<string[]> {
  return Promise.all(counted(count).map((i) => program.add([key, 1], i % 2 ? { idempotencyKey: unique() } : {})));
}

/** Holds calls up, so that those behind them gather. */
const slowly: Lie = async (call, forward) => setTimeout(100, await forward(call));

export const groups: Scenarios = {
  async "concurrent gets need no second read, unless their values are too large together"(open, _cluster, t) {
    const [relay, prefix] = [await Relay.start(t), unique()];
    const program = await open({ urls: [relay.url] });
    const values = ["", "NOT_FOUND", "ERROR no", "\0", '"grün"\n'];
    const keys = ["a", "b c", "\udcff", '"', "\n"].map((name) => `${prefix}/${name}`);
    await Promise.all(keys.map((key, i) => program.put([key, values[i] ?? ""])));

    relay.calls.length = 0;
    relay.otherwise = slowly;
    const getAll = () => Promise.all([...keys, prefix].map(async (key) => (await program.get(key)) ?? null));
    for (const found of await Promise.all(range(5).map(getAll))) assert.deepEqual(found, [...values, null]);
    const reads = relay.calls.filter(({ subject }) => subject === "SUBJECT_READ");
    assert.ok(reads.every(({ op }) => atob(op).includes('"atomic"')));

    // Together, these exceed what an atomic operation may return.
    const large = "x".repeat(400_000);
    await Promise.all(keys.slice(0, 3).map((key) => program.put([key, large])));
    assert.deepEqual(await getAll(), [large, large, large, ...values.slice(3), null]);
    await Promise.all(keys.map((key) => program.delete(key)));
  },

  async "a shared get reflects every write that has been answered"(open) {
    const [reader, writer, key] = [await open(), await open(), unique()];
    let written = 0;
    const read = async () => {
      while (written < 5) {
        const least = written;
        assert.ok(Number((await reader.get(key)) ?? 0) >= least, "the get is stale");
      }
    };
    const write = async () => {
      while (written < 5) written = Number(await writer.add([key, 1]));
    };
    await Promise.all([write(), ...range(8).map(read)]);
    await writer.delete(key);
  },

  async "grouped writes run once, although processes share an id"(open, _cluster, t) {
    const [relay, clientId, key] = [await Relay.start(t), unique(), unique()];
    const routes = [{}, { urls: [PROXY] }, { urls: [relay.url] }];
    const programs = await Promise.all(routes.map((route) => open({ ...GROUPING, clientId, ...route })));
    const sums = await Promise.all(programs.map((program) => addAtOnce(program, key, 16)));

    assert.deepEqual(ascending(sums.flat()), counted(48));
    assert.ok(relay.paths.includes("/v1/submit_group"));
    await programs[0]?.delete(key);
  },

  async "each write of a group has its own fate, and its proof can be fetched"(open, cluster) {
    const [program, key, idempotencyKey] = [await open(GROUPING), unique(), unique()];
    await addAtOnce(program, key, 8); // A new client has only a few writes in flight.

    const [first, second, denied] = await Promise.all([
      program.submit(add(key), { idempotencyKey }),
      program.submit(add(key), { idempotencyKey }),
      program.submit("put web/a x", { check: false }),
      assert.rejects(program.submit(`cas ${key} a b`), { name: "ApplicationError", message: /MISMATCH/ }),
      assert.rejects(program.put([key, "x".repeat(2 << 20)]), { name: "UnknownOutcomeError", retryable: false }),
    ]);
    assert.deepEqual([second.number, second.text, !second.repeated], [first.number, first.text, !!first.repeated]);
    assert.match(denied.text ?? "", /permission denied/);
    assert.ok([first, second, denied].every((receipt) => !Object.keys(receipt).includes("proof")));
    assert.equal(await program.get(key), "9");

    const { proof } = await program.receipt(first.number);
    const { text, batch } = await program.verify(proof, { config: cluster.path("founding.yaml") });
    assert.deepEqual([text, batch], [first.text, first.batch]);
    await program.delete(key);
  },

  async "a relay can neither swap results, nor double a write by refusing its group"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const lies: Lie[] = [
      (call, forward) => forward(call).then((reply) => ({ ...reply, results: reply.results?.reverse() ?? [] })),
      (call, forward) => forward(call).then(() => ({ code: "ALREADY_EXISTS" })),
    ];
    for (const lie of lies) {
      const [program, keys] = [await open({ ...GROUPING, urls: [relay.url] }), range(8).map(unique)];
      let lied = false;
      relay.otherwise = (call, ...rest) => {
        if (lied || numbersIn(call).length < 2) return slowly(call, ...rest);
        lied = true;
        return lie(call, ...rest);
      };

      for (let round = 1; !lied; round++) {
        const sums = await Promise.all(keys.map((key, i) => program.add([key, i + 1])));
        assert.deepEqual(
          sums.map(Number),
          counted(8).map((amount) => amount * round),
        );
      }
      relay.otherwise = honest;
      await Promise.all(keys.map((key) => program.delete(key)));
    }
  },

  async "the request in the error of a grouped write is executed once"(open, cluster, t) {
    const relay = await Relay.start(t);
    const key = unique();
    const direct = await open();
    const senders: Pick<Program, "send">[] = [direct, await open({ urls: [PROXY] })];
    if (process.env.LATEST) senders.push(await opener(t, cluster, "node", process.env.LATEST)());

    let total = 0;
    for (const [i, isOrdered] of [true, true, false, false].entries()) {
      relay.otherwise = async (call, forward) => {
        if (["SUBJECT_NUMBERS", "SUBJECT_PROGRESS"].includes(call.subject ?? "")) return forward(call);
        if (isOrdered && call.group) await forward(call);
        return { code: "UNIMPLEMENTED" };
      };
      const program = await open({ ...GROUPING, urls: [relay.url] });
      const { request } = await program.submit(add(key), i % 2 ? { idempotencyKey: unique() } : {}).then(
        () => assert.fail("the write has succeeded"),
        (error: Library.UnknownOutcomeError) => error,
      );
      assert.equal(Number((await direct.get(key)) ?? 0), total + Number(isOrdered));

      total++;
      for (const sender of senders.reverse()) {
        assert.equal((await sender.send(request)).text, `{"status":"OK","value":"${total}"}`);
      }
    }
    await direct.delete(key);
  },
};

/** Keeps programs of both languages adding to one counter, two of them under one id, while the cluster is disturbed. */
export async function groupsSurvive(t: TestContext, cluster: TestCluster): Promise<void> {
  const key = unique();
  const options = [{ clientId: unique() }, { urls: [PROXY] }];
  const programs = await Promise.all(
    LANGUAGES.flatMap((language) => options.map((own) => opener(t, cluster, language)({ ...GROUPING, ...own }))),
  );

  const sums: string[] = [];
  const during = async (disturbance: () => Promise<unknown>) => {
    let over = false;
    const work = async (program: Program) => {
      for (let rounds = 0; !over || rounds++ < 1; await setTimeout(20))
        sums.push(...(await addAtOnce(program, key, 8)));
    };
    const disturbed = setTimeout(200).then(disturbance);
    await Promise.all([...programs.map(work), disturbed.finally(() => (over = true))]);
    assert.deepEqual(ascending(sums), counted(sums.length));
    assert.equal(await programs[0]?.get(key), `${sums.length}`);
  };

  await t.test("a killed primary", async () => {
    const primary = await cluster.primary();
    await during(() => cluster.killReplica(primary));
    cluster.startReplica(primary);
    await cluster.healthy();
  });
  await t.test("a new member", () => during(() => cluster.replace(3, PORT + 13)));
  await t.test("a seal", () => during(() => cluster.seal()));
}
