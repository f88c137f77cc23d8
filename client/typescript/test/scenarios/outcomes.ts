// A program sends a request that another has stored, and must learn whatever the replicas can prove about it.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";

import { fromHex, toBytes } from "../../src/encoding.js";
import { loadConfig, loadKey } from "../../src/node.js";
import { signRequest } from "../../src/request.js";
import { eventually, PROXY } from "../support/cluster.js";
import { SINGLY, unique } from "../support/programs.js";
import { Relay } from "../support/relay.js";
import { balance, type Scenarios, UNCHECKED } from "../support/scenario.js";

/** After this many milliseconds, a client no longer counts its next number as known. */
const NUMBERS_LIFETIME = 5100;
const NEVER = { name: "NumberTakenError" };
const UNKNOWN = { name: "UnknownOutcomeError", retryable: false, executed: false };
const ROUTES = [{}, { urls: [PROXY] }];

export const outcomes: Scenarios = {
  async "a chosen number that has been closed gets a verdict"(open) {
    const clientId = unique();
    const before = await open({ clientId });
    const { batch } = await before.submit("help", { ...UNCHECKED, number: 100 });
    await before.submit("help", { ...UNCHECKED, number: 5000 });

    for (const route of ROUTES) {
      const after = await open({ clientId, ...route });
      await after.position(); // Knowing of later batches must not make it overlook the execution.
      assert.equal((await after.submit("help", { ...UNCHECKED, number: 100 })).batch, batch);
      await assert.rejects(after.submit("other", { number: 100 }), NEVER);
      await assert.rejects(after.submit("help", { number: 101 }), NEVER);
    }
  },

  async "stored requests are settled after a change of key"(open, cluster) {
    const clientId = unique().replace("/", "-");
    const grant = async (file: string) => {
      await cluster.pbft("grant", clientId, await cluster.pbft("key", file));
      return { clientId, key: cluster.path(file) };
    };
    const before = await open(await grant(`${clientId}-old.pem`));
    const account = `${clientId}/till`;
    const op = `deposit ${account} 1`;
    await before.submit(`open ${account}`);

    const executed = await before.sign(op);
    const taken = await before.sign(op);
    const unsent = await before.sign(op);
    const { batch } = await before.send(executed);
    await before.submit(op, { number: taken.number });

    const renewed = await grant(`${clientId}-new.pem`);
    const programs = await Promise.all(ROUTES.map((route) => open({ ...renewed, ...route })));
    for (const after of programs) {
      assert.equal((await after.send(executed)).batch, batch);
      assert.equal((await after.send(executed, { signAgain: true })).batch, batch);
      await assert.rejects(after.send(taken), NEVER);
      await assert.rejects(after.send(unsent), { ...UNKNOWN, message: /sign_?again/i });
      await assert.rejects(after.send({ ...unsent, op: btoa(`${op}0`) }, { signAgain: true }), UNKNOWN);
    }

    for (const after of programs) {
      await after.send(unsent, { signAgain: true });
      assert.equal(await balance(after, account), 3);
    }
  },

  async "another signer's large session tells equal operations apart"(open, cluster) {
    const client = unique();
    const program = await open({ clientId: client });
    const key = await loadKey(cluster.path("north.pem"));
    const { clusterId } = await loadConfig(cluster.path("pbft.yaml"));
    const under = (session: number) =>
      signRequest(key, fromHex(clusterId), { client, number: 1, session }, toBytes("help"));

    await program.send(await under(2 ** 40 + 1), UNCHECKED);
    await assert.rejects(program.send(await under(2 ** 41 + 1)), NEVER);
  },

  async "a new process with an outdated file does not accept another's receipt"(open, cluster, t) {
    const clientId = unique();
    const before = await open({ clientId });
    const request = await before.sign("help");
    const { proof } = await before.submit("help", { ...UNCHECKED, number: request.number });

    const relay = await Relay.start(t);
    relay.otherwise = async (call, forward) => (call.subject ? forward(call) : `{"receipt": ${proof}}`);
    const config = cluster.path("old-rules.yaml");
    const file = await readFile(cluster.path("founding.yaml"), "utf8");
    await writeFile(config, file.replace(/^rules_version:.*/m, ""));

    const after = await open({ clientId, config, urls: [relay.url] });
    await assert.rejects(after.send(request), NEVER);
  },
};

/** These need a cluster that keeps very little history. */
export const trimmedHistory: Scenarios = {
  async "a program writes after a pause in which its numbers were closed and the history deleted"(open) {
    const clientId = unique();
    const sleepers = await Promise.all(ROUTES.map((route) => open({ clientId, ...route })));
    for (const sleeper of sleepers) await sleeper.submit("get a");
    const paused = setTimeout(NUMBERS_LIFETIME);

    const other = await open({ ...SINGLY, clientId });
    for (let i = 0; i < 100; i++) await other.submit("get a");
    const { number } = await other.submit("get a");
    await eventually(async () => {
      for (let i = 0; i < 16; i++) await other.put(["filler", randomBytes(50_000).toString("hex")]);
      await assert.rejects(other.receipt(number), { code: "OUT_OF_RANGE" });
    });
    await paused;

    // The first has just heard of the latest batch, as an idle client does by itself. The other has heard nothing.
    await sleepers[0]?.position();
    const key = unique();
    for (const [i, sleeper] of sleepers.entries()) assert.equal(await sleeper.add([key, 1]), `${i + 1}`);
  },

  async "stored requests are settled although old history has been deleted"(open) {
    const clientId = unique();
    const before = await open({ clientId });
    const old = await before.sign("get a");
    await before.send(old);

    const filler = await open();
    await eventually(async () => {
      for (let i = 0; i < 16; i++) await filler.put(["filler", randomBytes(50_000).toString("hex")]);
      await assert.rejects(before.receipt(old.number), { code: "OUT_OF_RANGE" });
    });

    const programs = await Promise.all(ROUTES.map((route) => open({ clientId, ...route })));
    for (const after of programs) {
      await assert.rejects(after.send(old), { ...UNKNOWN, executed: true, message: /was executed, so do not repeat/ });
    }

    await before.position();
    const closed = await before.sign("get a");
    await before.submit("get a", { number: closed.number + 1000 });
    for (const after of programs) {
      await assert.rejects(after.send(closed), NEVER);

      // No trace of the old request is left, so it must get no verdict, whether or not the search ends in time.
      await assert.rejects(after.send(old, { timeout: 5000 }), { name: "UnknownOutcomeError", executed: false });
    }
  },
};
