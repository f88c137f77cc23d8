import assert from "node:assert/strict";
import { copyFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { fromBase64, Reader } from "../../src/encoding.js";
import { parseProof, splitChain } from "../../src/proof.js";
import { eventually, PORT, PROXY, type TestCluster } from "../support/cluster.js";
import { forge } from "../support/forge.js";
import { LANGUAGES, opener, type Program, SINGLY } from "../support/programs.js";
import { edit, LIES, Relay } from "../support/relay.js";
import { balance, openAccount, ORDERED_READ, type Scenarios, UNCHECKED } from "../support/scenario.js";
import { poseAsReplica } from "./lies.js";

/** Deposits, reads and follows without ever handling an error, and checks that each deposit happens once. */
async function work(program: Program, goOn: () => boolean): Promise<void> {
  const account = await openAccount(program);
  let [from, total] = [await program.position(), 0];
  for (let amount = 1; goOn(); amount++) {
    assert.equal((await program.submit(`deposit ${account} ${amount}`)).text, "OK");
    assert.equal(await balance(program, account), (total += amount));
    let event;
    do {
      [event] = await program.events(1, { from });
      from = event?.next ?? assert.fail("the feed has ended");
    } while (!event?.text?.startsWith(`${account} `));
    assert.equal(event.text, `${account} ${amount}`);
    await setTimeout(100);
  }
}

export async function survival(t: TestContext, cluster: TestCluster): Promise<void> {
  const openAll = (options = {}) => Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)(options)));
  const { relay, config } = await poseAsReplica(t, cluster, "replica-0.pem");
  relay.otherwise = LIES["another result"];
  const [busy, idle] = [await openAll({ config }), await openAll()];

  /** Keeps the programs working while something happens, and for two more rounds. */
  const during = async (disturbance: () => Promise<unknown>) => {
    let over = false;
    const workers = busy.map((program) => {
      let rounds = 0;
      return work(program, () => !over || rounds++ < 2);
    });
    await Promise.all([
      ...workers,
      setTimeout(200)
        .then(disturbance)
        .finally(() => (over = true)),
    ]);
  };

  await t.test("a replica that lies to clients and to its peers", async () => {
    await cluster.killReplica(0);
    cluster.startReplica(0, { lie: "replies" });
    await during(() => cluster.healthy());
    assert.ok(relay.calls.length > 0);
    await cluster.killReplica(0);
    cluster.startReplica(0);
    await cluster.healthy();
  });

  await t.test("a killed primary", async () => {
    const primary = await cluster.primary();
    await during(() => cluster.killReplica(primary));
    cluster.startReplica(primary);
    await cluster.healthy();
  });

  await t.test("the replacement of all four members, at new addresses", () =>
    during(async () => {
      for (const i of [0, 1, 2, 3]) {
        const key = await cluster.replace(i, PORT + 10 + i);
        for (const program of idle) await eventually(async () => assert.equal((await program.keys())[i], key));
      }
      await Promise.all(idle.map(openAccount));
    }),
  );

  // The remaining scenarios start from the founding file, which needs a replica at one of its addresses.
  await t.test("a successor at an old address, whose proof a relay withholds", async () => {
    const withholder = await Relay.start(t);
    const relayed = await openAll({ urls: [withholder.url] });
    await Promise.all(relayed.map(openAccount));
    const outdated = cluster.path("outdated.yaml");
    await copyFile(cluster.path("pbft.yaml"), outdated);
    await during(() => cluster.replace(3, PORT + 3));
    relayed.push(...(await openAll({ urls: [withholder.url], config: outdated }))); // These have seen no proof yet.
    await cluster.killReplica(3); // All signatures now come from keys that the programs know.
    for (const program of relayed) {
      withholder.lies.push(edit(() => ({ chain: "" })));
      const known = await program.keys();
      await program.position();
      assert.notDeepEqual(await program.keys(), known);
    }
    cluster.startReplica(3);
    await cluster.healthy();
  });
}

export const afterChanges: Scenarios = {
  async "the founding file and the current one both work"(open, cluster) {
    await openAccount(await open());
    await openAccount(await open({ urls: [PROXY] }));
    await openAccount(await open({ config: cluster.path("pbft.yaml") }));
  },

  async "a client with the current file saves the same proofs as the pbft command"(open, cluster, t) {
    const [current, config] = [cluster.path("pbft.yaml"), cluster.path("founding.yaml")];
    const { relay, config: posed } = await poseAsReplica(t, cluster, cluster.keyFile(0), current);
    relay.otherwise = edit(() => ({ chain: "" }));
    // Each replica may have collected other signatures and votes.
    const unsigned = (proof: string) => {
      const document = JSON.parse(proof) as { chain: string };
      const chain = Array.from(splitChain(new Reader(fromBase64(document.chain))), (proof) => parseProof(proof).state);
      return { ...document, signatures: [], chain };
    };
    for (const options of [{ config: posed }, { config: current, urls: [PROXY] }]) {
      const program = await open({ ...SINGLY, ...options });
      const { client, number, proof } = await program.submit("help", UNCHECKED);
      await program.verify(proof, { config });
      assert.deepEqual(unsigned(proof), unsigned(await cluster.pbft("receipt", client, `${number}`)));
      for (const op of ["balance north/none", ORDERED_READ]) {
        const answer = await program.read(op, UNCHECKED);
        assert.equal((await program.verifyAnswer(answer.proof, { config })).text, answer.text);
        const altered = answer.proof.replace(btoa(op), btoa("other"));
        await assert.rejects(program.verifyAnswer(altered, { config }), { name: "VerificationError" });
      }
    }
    assert.ok(relay.calls.length > 0);
  },

  async "even a quorum of retired keys cannot fool a client that knows of the change"(open, cluster, t) {
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const account = await openAccount(program);
    relay.lies.push(...[0, 99].map((epoch) => forge(cluster, [0, 1, 2, 3], Buffer.from("1000"), epoch)));
    assert.equal(await balance(program, account), 0);
  },

  async "a chain that is missing or damaged is not followed"(open, cluster, t) {
    const relay = await Relay.start(t);
    relay.lies.push(edit(() => ({ chain: "" })));
    const [program, config] = [await open({ ...SINGLY, urls: [relay.url] }), cluster.path("founding.yaml")];
    const receipt = JSON.parse((await program.submit("help", UNCHECKED)).proof) as { chain: string };
    const verify = (chain: Buffer) =>
      program.verify(JSON.stringify({ ...receipt, chain: chain.toString("base64") }), { config });
    const chain = Buffer.from(receipt.chain, "base64");
    await verify(chain);
    // The original settings at the end of the first proof have addresses that nobody signs, so damage the second.
    const second = 8 + chain.readUInt32BE(4);
    for (let i = second; i < second + chain.readUInt32BE(second); i += 61) {
      const damaged = Buffer.from(chain.map((byte, j) => (i === j ? byte ^ 1 : byte)));
      await assert.rejects(verify(damaged), { name: "VerificationError" }, `byte ${i}`);
    }
  },
};
