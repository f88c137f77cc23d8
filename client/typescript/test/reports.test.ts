// Tests how a client learns of the members after a seal. A letter names a replica's key, and a digit is its port.

import assert from "node:assert/strict";
import { test } from "node:test";

import type { Config } from "../src/config.js";
import { VerificationError } from "../src/errors.js";
import { Members } from "../src/members.js";
import { Message } from "../src/message.js";
import { Reports } from "../src/reports.js";
import { KEY, keyOf } from "./support/fakes.js";

const replicasIn = (file: string) =>
  file
    .split(" ")
    .map((entry) => ({ key: keyOf(entry.charAt(0)), host: "h.test", port: +entry.charAt(1), votes: true }));

const config: Config = { clusterId: "00".repeat(32), epoch: 5, clientWindow: 1, replicas: replicasIn("a1 b2 c3 d4") };
const sealed = "a1 b2 c3 e5";

function configuration(epoch: number, file: string, host = "h.test", members = [0, 1, 2, 3], cluster = 0): Message {
  const nodes = replicasIn(file).flatMap(({ key, port }, i) =>
    Object.entries({ key, host, port }).map(([name, value]) => ({ name: `nodes[${i}].${name}`, value: `${value}` })),
  );
  const present = { epoch, members, values: [{ name: "replicas", value: "4" }, ...nodes] };
  return new Message({ cluster_id: Buffer.alloc(32, cluster).toString("base64"), present });
}

function reportsOf(responses: Message[]): Reports {
  const get = () => Promise.resolve(responses.shift() ?? new Message({}));
  return new Reports({ get, post: get, close: () => undefined }, { config, key: KEY });
}

/** Returns what a client makes of the first replicas' reports, given their epoch and their files. */
async function news(known: Members, epoch: number, ...files: string[]) {
  const reports = reportsOf(files.map((file) => configuration(epoch, file)));
  for (const replica of replicasIn("a1 b2 c3")) {
    await reports.fetch({ url: "https://h.test", key: replica.key }, new AbortController().signal);
  }
  return reports.news(known, known.epoch)?.replicas;
}

await test("the replicas' files may have tunnels", async () => {
  assert.deepEqual(await news(Members.of(config), 6, "a1 b2 c3 e9", "a8 b2 c3 e5", sealed), replicasIn(sealed));
});

await test("a quorum must report the same keys", async () => {
  assert.equal(await news(Members.of(config), 6, sealed, sealed, "a1 b2 c3 x5"), undefined);
});

await test("a report counts only on a pinned connection", async (t) => {
  const reports = reportsOf(config.replicas.map(() => configuration(6, sealed)));
  for (const i of config.replicas.keys()) await reports.fetch({ url: `https://h.test:${i}` }, t.signal);
  assert.equal(reports.news(Members.of(config), 5), undefined);
});

await test("a report cannot fill the memory with a host", async (t) => {
  const reports = reportsOf([configuration(6, sealed, "h".repeat(1025))]);
  await assert.rejects(reports.fetch({ url: "https://h.test", key: keyOf("a") }, t.signal), VerificationError);
});

await test("only a proof without settings can hide a seal", async () => {
  const after = (settings?: object) => Object.assign(Members.of(config), { chain: [{ epoch: { settings } }] });
  const files = [sealed, sealed, sealed];

  assert.deepEqual(await news(after(), 5, ...files), replicasIn(sealed));
  assert.equal(await news(after(), 4, ...files), undefined);
  assert.equal(await news(after(new Map()), 5, ...files), undefined);
  assert.equal(await news(Members.of(config), 5, ...files), undefined);
});

await test("a reported newcomer has no vote", async (t) => {
  const reports = reportsOf(config.replicas.map(() => configuration(6, sealed, "h.test", [0, 1, 2])));
  for (const { key } of replicasIn("a1 b2 c3")) await reports.fetch({ url: "https://h.test", key }, t.signal);
  assert.deepEqual(
    reports.news(Members.of(config), 5)?.replicas.map((replica) => replica?.votes),
    [true, true, true, false],
  );
});

await test("a report about another cluster is refused", async (t) => {
  const reports = reportsOf([configuration(6, sealed, "h.test", [0, 1, 2, 3], 1)]);
  await assert.rejects(reports.fetch({ url: "https://h.test", key: keyOf("a") }, t.signal), VerificationError);
});
