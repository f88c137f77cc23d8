import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { digest } from "../../src/crypto.js";
import { concat, fromHex, toBase64, toBytes, u32, u64, u8 } from "../../src/encoding.js";
import { STAMP_SIZE } from "../../src/feed.js";
import { loadConfig, type UnknownOutcomeError } from "../../src/node.js";
import { eventually, PROXY, type TestCluster } from "../support/cluster.js";
import { forge } from "../support/forge.js";
import { SINGLY } from "../support/programs.js";
import { edit, honest, LIES, Relay } from "../support/relay.js";
import { balance, openAccount, type Scenarios } from "../support/scenario.js";

/** Starts a relay that holds a key, and returns a configuration in which it has the address of replica 0. */
export async function poseAsReplica(
  t: TestContext,
  cluster: TestCluster,
  keyFile: string,
  file = cluster.path("founding.yaml"),
) {
  const cert = await cluster.run("openssl", "req", "-x509", "-new", "-key", keyFile, "-subj", "/CN=pbft");
  const relay = await Relay.start(t, { cert, key: await readFile(cluster.path(keyFile)) });
  const [config, text] = [cluster.path("posed.yaml"), await readFile(file, "utf8")];
  await writeFile(config, text.replace(/\bport: \d+/, `port: ${relay.port}`));
  return { relay, config };
}

/** This is what docs/internals/client.md promises. */
const CONFIRMATION_LIFETIME = 5000;
const NO_STAMP = new Uint8Array(STAMP_SIZE);

export const lies: Scenarios = {
  async "no lie of a relay is believed"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const account = await openAccount(program);
    let [from, total] = [await program.position(), await balance(program, account)];
    for (const [name, lie] of Object.entries(LIES)) {
      const despite = async <T>(call: () => Promise<T>) => {
        const before = relay.calls.length;
        relay.lies.push(lie);
        const result = await call();
        assert.ok(relay.calls.length > before + 1, `${name} was accepted`);
        return result;
      };
      const amount = total + 1;
      total += amount;
      assert.equal((await despite(() => program.submit(`deposit ${account} ${amount}`))).text, "OK", name);
      assert.equal(await despite(() => balance(program, account)), total, name);
      const [event] = await despite(() => program.events(1, { from }));
      assert.equal(event?.text, `${account} ${amount}`, name);
      from = event.next;
    }
  },

  async "a gap in a feed is reported, but only if a quorum has signed it"(open, cluster, t) {
    const relay = await Relay.start(t);
    const gapUntil = (batch: number) => concat([u8(1), u64(batch), u32(0), u32(0), NO_STAMP]);
    const gaps = [forge(cluster, [0, 1], gapUntil(99)), forge(cluster, [0, 1, 2], gapUntil(7))];
    relay.otherwise = (call, ...rest) => ((call.op && gaps.shift()) || honest)(call, ...rest);
    const [gap] = await (await open({ urls: [relay.url] })).events(1, { from: "1.0", topic: "any" });
    assert.equal(gap?.next, "7.0");
  },

  async "valid but short pages do not hold a follower back"(open, cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url, PROXY] });
    const account = await openAccount(program);
    const { batch } = await program.submit(`deposit ${account} 1`);
    const short = forge(cluster, [0, 1], concat([u8(0), u64(batch), u32(0), u32(0), NO_STAMP]));
    relay.otherwise = (call, ...rest) => (call.op ? short : honest)(call, ...rest);
    assert.equal((await program.events(1, { from: `${batch}.0` }))[0]?.text, `${account} 1`);
  },

  async "a false refusal does not make a request run twice"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const account = await openAccount(program);
    for (const code of ["OUT_OF_RANGE", "ALREADY_EXISTS", "PERMISSION_DENIED"]) {
      relay.otherwise = (call, forward) =>
        forward(call).then((reply) => ((reply.receipt ?? reply.results) ? { code } : reply));
      const error = (await program.submit(`deposit ${account} 1`).catch((e: unknown) => e)) as UnknownOutcomeError;
      assert.equal(error.name, "UnknownOutcomeError");
      relay.otherwise = honest;
      await program.send(error.request);
    }
    assert.equal(await balance(program, account), 3);
  },

  async "a result that one relay withholds is fetched from another"(open, cluster, t) {
    const { clusterId } = await loadConfig(cluster.path("pbft.yaml"));
    const tombstone = { digest: toBase64(await digest("value", fromHex(clusterId), toBytes("OK"))) };
    const relay = await Relay.start(t);
    relay.otherwise = edit(({ result }) => (result === btoa("OK") ? { result: "", tombstone } : {}));
    const alone = await open({ ...SINGLY, urls: [relay.url] });
    const op = `deposit ${await openAccount(await open())} 1`;
    await assert.rejects(alone.submit(op), { name: "UnknownOutcomeError", executed: true });
    assert.ifError((await alone.submit(op, { check: false })).text);
    assert.equal((await (await open({ ...SINGLY, urls: [relay.url, PROXY] })).submit(op)).text, "OK");
  },

  async "nothing is submitted until a quorum has confirmed the members"(open, _cluster, t) {
    const relay = await Relay.start(t);
    relay.otherwise = edit(({ signatures }) => ({ signatures: signatures.slice(0, 2) }));
    const program = await open({ urls: [relay.url] });
    await assert.rejects(program.read("balance north/none", { timeout: 100 }), { name: "UnavailableError" });
    const before = relay.calls.length;
    const refused = assert.rejects(program.submit("help", { number: 1 }), { name: "UnavailableError" });
    await eventually(() => assert.ok(relay.calls.length > before + 2));
    await Promise.all([program.close(), refused]);
    assert.ok(relay.calls.every((call) => call.subject));
  },

  async "a response that outlasts the confirmation of the members needs a new one"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const account = await openAccount(program);

    const delaying = async <T>(subject: string | undefined, work: () => Promise<T>) => {
      let earlierCalls = Infinity;
      relay.otherwise = async (call, forward) => {
        const reply = await forward(call);
        if (call.subject !== subject) return reply;

        await setTimeout(CONFIRMATION_LIFETIME);
        earlierCalls = Math.min(earlierCalls, relay.calls.length);
        return reply;
      };

      const result = await work();
      const confirmed = relay.calls.slice(earlierCalls).some((call) => call.subject === "SUBJECT_NUMBERS");
      assert.ok(confirmed, `the ${subject ?? "receipt"} was accepted without a confirmation`);
      return result;
    };

    const { batch } = await delaying(undefined, () => program.submit(`deposit ${account} 1`));
    await delaying("SUBJECT_EVENTS", () => program.events(1, { from: `${batch}.0` }));
  },

  async "a replica that is silent or refuses everything is passed over"(open, cluster, t) {
    const { relay, config } = await poseAsReplica(t, cluster, "replica-0.pem");
    for (const reply of [new Promise<never>(() => undefined), Promise.resolve({ code: "UNAUTHENTICATED" })]) {
      relay.otherwise = () => reply;
      await openAccount(await open({ config }));
    }
    assert.ok(relay.calls.length > 0);
  },

  async "a stranger at a replica's address sees no operation"(open, cluster, t) {
    const { relay, config } = await poseAsReplica(t, cluster, "stranger.pem");
    await (await open({ config })).read("balance north/secret", { check: false });
    assert.deepEqual(
      relay.calls.filter((call) => call.op !== ""),
      [],
    );
  },
};
