import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";

import { SINGLY, unique } from "../support/programs.js";
import { Relay } from "../support/relay.js";
import { balance, openAccount, ORDERED_READ, type Scenarios, UNCHECKED } from "../support/scenario.js";

export const calls: Scenarios = {
  async "more concurrent requests than the window holds are each executed once"(open) {
    const program = await open();
    const account = await openAccount(program);
    let answered = 0;
    const deposit = async () => {
      await program.submit(`deposit ${account} 1`);
      const least = ++answered;
      if (least % 10 === 0) assert.ok((await balance(program, account)) >= least, "a read among the writes is stale");
    };
    await Promise.all(Array.from({ length: 100 }, deposit));
    assert.equal(await balance(program, account), 100);
  },

  async "a stored request is executed once, even after its number is closed"(open) {
    const clientId = unique();
    const [before, after] = [await open({ clientId }), await open({ clientId })];
    const account = await openAccount(before);
    const request = await before.sign(`deposit ${account} 1`);
    const { batch } = await before.send(request);
    assert.equal((await after.send(request)).batch, batch);
    await after.submit(`deposit ${account} 10`);
    assert.equal((await after.send(request)).batch, batch);
    assert.equal((await after.receipt(request.number)).batch, batch);
    assert.equal(await balance(after, account), 11);
  },

  async "chosen numbers are respected, and an ordered read does not close them"(open) {
    const [program, account] = [await open(), unique()];
    await program.submit(`open ${account}`, { number: 1 });
    assert.equal((await program.submit(`open ${account}`, { number: 1 })).text, "OK");
    await assert.rejects(program.submit("other", { number: 1 }), { name: "NumberTakenError" });
    await assert.rejects(program.receipt(2), { name: "RefusedError", code: "NOT_FOUND" });
    assert.match((await program.read(ORDERED_READ, UNCHECKED)).text, /^ERROR the operations are/);
    assert.equal((await program.submit(`deposit ${account} 1`, { number: 2 })).text, "OK");
  },

  async "a write that is sent as a read is refused"(open) {
    const program = await open();
    const account = await openAccount(program);
    const refusal = { name: "RefusedError", code: "FAILED_PRECONDITION", message: /not a read/ };
    await assert.rejects(program.read(`deposit ${account} 1`), refusal);
    assert.equal(await balance(program, account), 0);
  },

  async "numbers continue after those of a program whose clock was ahead"(open) {
    const [program, number] = [await open(), (Date.now() + 3_600_000) * 1000];
    await program.submit("help", { ...UNCHECKED, number });
    assert.ok((await program.submit("help", UNCHECKED)).number > number);
  },

  async "a key without rights is refused"(open, cluster) {
    const program = await open({
      config: cluster.path("pbft.yaml"),
      key: cluster.path("stranger.pem"),
      clientId: undefined,
    });
    await assert.rejects(program.submit("help"), { name: "RefusedError", code: "UNAUTHENTICATED" });
  },

  async "proofs are interchangeable with those of the pbft command"(open, cluster) {
    const [program, config] = [await open(SINGLY), cluster.path("founding.yaml")];
    const receipt = await program.submit("grün", UNCHECKED);
    for (const { proof } of [receipt, await program.read("balance north/none", UNCHECKED)]) {
      await writeFile(cluster.path("proof.json"), proof);
      await cluster.pbft("-c", config, "verify", "proof.json");
    }
    const theirs = await cluster.pbft("receipt", receipt.client, `${receipt.number}`);
    assert.equal((await program.verify(theirs, { config })).text, receipt.text);
    await assert.rejects(program.verify(theirs.replace("north", "south"), { config }), { name: "VerificationError" });
  },

  async "feeds are filtered and resumed, and end when the client is closed"(open) {
    const program = await open();
    const [a, b] = [await openAccount(program), await openAccount(program)];
    const from = await program.position();
    const { number } = await program.submit(`deposit ${a} 5`);
    await program.submit(`transfer ${a} ${b} 2`);
    const [deposit, transfer] = await program.events(2, { from });
    assert.ok(deposit && transfer);
    assert.deepEqual([deposit.text, transfer.text], [`${a} 5`, `${a} ${b} 2`]);
    assert.deepEqual(await program.events(1, { from: deposit.next }), [transfer]);
    assert.deepEqual(await program.events(1, { from, topic: "trans" }), [transfer]);
    assert.equal((await program.log(1, { from }))[0]?.number, number);
    const waiting = program.events(1, { from: transfer.next });
    await program.close();
    assert.deepEqual(await waiting, []);
  },

  async "the replicas filter a topic"(open, _cluster, t) {
    const writer = await open();
    const [a, b] = [await openAccount(writer), await openAccount(writer)];
    const from = await writer.position();
    await writer.submit(`deposit ${a} 5`);
    await writer.submit(`transfer ${a} ${b} 2`);

    const relay = await Relay.start(t);
    let received = "";
    relay.otherwise = async (call, forward) => {
      const reply = await forward(call);
      if (call.subject === "SUBJECT_EVENTS") received += atob(reply.answer?.result ?? "");
      return reply;
    };

    const [event] = await (await open({ urls: [relay.url] })).events(1, { from, topic: "trans" });
    assert.equal(event?.text, `${a} ${b} 2`);
    assert.ok(received.includes("transfer") && !received.includes("deposit"));
  },
};
