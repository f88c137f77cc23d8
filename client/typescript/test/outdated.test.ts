// Tests the warning about a configuration file that still works, but is out of date.

import assert from "node:assert/strict";
import { test } from "node:test";

import type { Cluster } from "../src/cluster.js";
import { toBytes } from "../src/encoding.js";
import { Members } from "../src/members.js";
import { answer, chain, configOf, FakeCluster, FOUNDERS, proof } from "./support/fakes.js";

await test("a client warns once of a retired key", async (t) => {
  const fake = new FakeCluster(t);
  const { mock: warned } = t.mock.method(console, "warn", () => undefined);
  const hear = async (cluster: Cluster, proofs: Uint8Array[], keys: string) => {
    fake.lie("READ", (call) => ({
      answer: { ...answer(call, toBytes(""), undefined, keys, proofs.length), chain: chain(proofs) },
    }));
    await fake.read(cluster);
    assert.equal(cluster.members.epoch, proofs.length);
  };

  const proofs = [proof(1), proof(2, { after: "abce" }), proof(3, { before: "abce", after: "abfe" })];
  const cluster = fake.connect({ relays: 1 });
  await hear(cluster, proofs.slice(0, 1), FOUNDERS);
  const current = fake.connect({ relays: 1, keys: "abfe" });
  await hear(current, [...proofs, proof(4, { before: "abfe", after: "abfe" })], "abfe");
  assert.equal(warned.callCount(), 0);

  await hear(cluster, proofs.slice(0, 2), "abce");
  await hear(cluster, proofs, "abfe");
  assert.equal(warned.callCount(), 1);
  assert.match(String(warned.calls[0]?.arguments[0]), /retired key of replica 3/);
});

await test("addresses count only if the cluster has left too many", async () => {
  const file = configOf(FOUNDERS);
  const moved = (count: number) => ({
    ...file,
    replicas: file.replicas.map((replica, i) => (replica && i < count ? { ...replica, host: "h.test" } : replica)),
  });
  const known = await Members.of(file).follow([proof(1)], 1);
  const after = (count: number) => Object.assign(Members.of(moved(count)), { chain: known.chain });

  assert.equal(known.outdates(moved(4)), "", "these are tunnels");
  assert.equal(after(1).outdates(file), "");
  assert.match(after(2).outdates(file), /old addresses for replicas 0 and 1/);
});
