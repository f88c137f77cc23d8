// Tests what a client makes of replicas that lack a feature of the previous release.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Subject } from "../src/answer.js";
import { ConfigError, RefusedError } from "../src/errors.js";
import { PageState, toLogEntry } from "../src/feed.js";
import { follow, Pager } from "../src/follow.js";
import { ALL, answering, BATCH, type Call, FakeCluster, page } from "./support/fakes.js";

const TOO_OLD = /too old for this client, and must be upgraded to release 0\.11/;
const withoutStamps = () => new RefusedError("INVALID_ARGUMENT", "no stamps");
const entries = answering(page(PageState.ENTRIES, BATCH + 1));
const pagerOf = (fake: FakeCluster) => new Pager(fake.connect(), (work) => work(fake.t.signal));

await test("a feed names the release instead of doing without stamps", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("LOG", withoutStamps, ALL);
  await assert.rejects(pagerOf(fake).page(Subject.LOG, "1.0"), { name: "RefusedError", message: TOO_OLD });
});

await test("a replica that poses as too old is passed over", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("LOG", entries, ALL);
  fake.lie("LOG", withoutStamps);
  assert.equal((await pagerOf(fake).page(Subject.LOG, "1.0")).next.batch, BATCH + 1);
  assert.deepEqual(fake.asked("LOG"), [0, 1]);
});

await test("a missing path is blamed on the release only at a replica", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("READ", () => new RefusedError("NOT_FOUND", "there is no route"));
  await assert.rejects(fake.read(fake.connect({ relays: 1 })), { message: "there is no route" });
  await assert.rejects(fake.read(fake.connect()), { message: TOO_OLD });
});

await test("the caller's mistakes are not blamed on the release", async (t) => {
  const fake = new FakeCluster(t);
  for (const position of ["1".repeat(21), `1.${"1".repeat(11)}`]) {
    await assert.rejects(follow(pagerOf(fake), Subject.LOG, position, toLogEntry).next(), ConfigError);
  }

  const filtering = (call: Call) =>
    atob(call.op).length > "1.0@ ".length + 1024 ? new RefusedError("INVALID_ARGUMENT", "too long") : entries(call);
  fake.lie("EVENTS", filtering, ALL);
  assert.deepEqual((await pagerOf(fake).page(Subject.EVENTS, "1.0", "t".repeat(2000))).entries, []);
});
