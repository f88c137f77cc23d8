// Several processes use one client id.

import assert from "node:assert/strict";
import { resolve } from "node:path";

import { PYTHON, type TestCluster } from "../support/cluster.js";
import { type Open, unique } from "../support/programs.js";
import { honest, numbersIn, Relay } from "../support/relay.js";
import { balance, openAccount, type Scenarios, UNCHECKED } from "../support/scenario.js";

export const sharing: Scenarios = {
  async "identical operations under one id are each executed once"(open, cluster) {
    const programs = await Promise.all([0, 1, 2].map(() => open({ clientId: undefined })));
    const [first = assert.fail()] = programs;
    const account = await openAccount(first);
    const op = `deposit ${account} 1`;
    const deposits = programs.flatMap((program) => Array.from({ length: 20 }, () => program.submit(op)));
    await Promise.all([...deposits, cluster.pbft("--key", "north.pem", "submit", op)]);
    assert.equal(await balance(first, account), 61);
  },

  async "the receipt for another process's identical operation is not accepted"(open, _cluster, t) {
    const [relay, clientId] = [await Relay.start(t), unique()];
    const [program, other] = [await open({ clientId, urls: [relay.url] }), await open({ clientId })];
    const account = await openAccount(program);
    const op = `deposit ${account} 1`;
    relay.otherwise = async (call, forward) => {
      if (call.subject) return forward(call);
      relay.otherwise = honest;
      return `{"receipt": ${(await other.submit(op, { number: numbersIn(call)[0] })).proof}}`;
    };
    await program.submit(op);
    assert.equal(await balance(program, account), 2);
  },

  async "a request whose number is closed on its way is executed once"(open, _cluster, t) {
    const [relay, clientId] = [await Relay.start(t), unique()];
    const [program, other] = [await open({ clientId, urls: [relay.url] }), await open({ clientId })];
    const account = await openAccount(program);
    for (const [i, executed] of [false, true].entries()) {
      relay.otherwise = async (call, forward) => {
        if (call.subject) return forward(call);
        relay.otherwise = honest;
        if (executed) await forward(call);
        await other.submit("help", { ...UNCHECKED, number: (numbersIn(call)[0] ?? 0) + 1000 });
        return { code: "UNAVAILABLE" };
      };
      await program.submit(`deposit ${account} 1`);
      assert.equal(await balance(program, account), i + 1);
    }
  },

  async "the sender of a stored request learns that it can never be executed"(open) {
    const clientId = unique();
    const [before, after] = [await open({ clientId }), await open({ clientId })];
    const [taken, closed] = [await before.sign("help"), await before.sign("help")];
    await after.submit("help", { ...UNCHECKED, number: taken.number });
    await after.submit("help", { ...UNCHECKED, number: closed.number + 1000 });
    for (const request of [taken, closed]) await assert.rejects(after.send(request), { name: "NumberTakenError" });
  },
};

export async function forking(open: Open, cluster: TestCluster): Promise<void> {
  const program = await open();
  const account = await openAccount(program);
  await cluster.run(PYTHON, resolve("../python/tests/forking.py"), "pbft.yaml", "north.pem", `deposit ${account} 1`);
  assert.equal(await balance(program, account), 18);
}
