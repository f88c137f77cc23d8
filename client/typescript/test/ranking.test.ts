import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Ranking } from "../src/ranking.js";
import type { Endpoint } from "../src/transport.js";

const READ = 1;
const WRITE = 3;

const endpoint = (name: string) => ({ url: name, key: name });
const [far, a, b] = [endpoint("far"), endpoint("a"), endpoint("b")];

function measured(): Ranking {
  const ranking = new Ranking();
  ranking.probed(far, 200);
  ranking.probed(a, 10);
  ranking.probed(b, 12);
  return ranking;
}

await test("clients spread out among the nearest replicas", () => {
  assert.deepEqual(new Set(Array.from({ length: 100 }, () => measured().order([far, a, b])[0])), new Set([a, b]));
});

type Duration = (to: Endpoint, call: number) => number;

/** A client on a fake clock. */
class Caller {
  now = 0;
  readonly ranking = measured();
  readonly first = this.favourite;
  readonly second = this.first === a ? b : a;

  constructor(t: TestContext) {
    t.mock.method(performance, "now", () => this.now);
  }

  get favourite(): Endpoint {
    return this.ranking.order([far, a, b])[0] ?? assert.fail("there is no endpoint");
  }

  /** Makes calls, and returns the endpoint of each. */
  async call(count: number, took: Duration, { cost = WRITE, atOnce = 1, rest = 1000 } = {}): Promise<Endpoint[]> {
    const used = [];
    for (let i = 0; i < count; i++) {
      const to = this.favourite;
      const begin = () => this.ranking.observe(to, cost, atOnce, () => Promise.resolve());
      const calls = Array.from({ length: atOnce }, begin);
      this.now += took(to, i);
      await Promise.all(calls);

      this.now += rest;
      used.push(to);
    }
    return used;
  }

  holding(delay: number, { usual = 30, every = 1 } = {}): Duration {
    return (to, call) => usual + (to === this.first && call % every === 0 ? delay : 0);
  }
}

await test("a replica that is a little slow is left for good", async (t) => {
  const caller = new Caller(t);
  const used = await caller.call(1000, caller.holding(50));
  assert.deepEqual(new Set(used.slice(3)), new Set([caller.second]));
});

await test("a replica that failed is not preferred again", (t) => {
  const caller = new Caller(t);
  caller.ranking.avoid(caller.first);
  assert.deepEqual(caller.ranking.order([far, a, b]), [caller.second, far, caller.first]);
  caller.now += 6000;
  assert.deepEqual(caller.ranking.order([far, a, b]), [caller.second, caller.first, far]);
});

await test("quick reads do not hide held writes", async (t) => {
  const caller = new Caller(t);
  for (let i = 0; i < 3; i++) {
    await caller.call(100, () => 10, { cost: READ });
    await caller.call(1, caller.holding(900));
  }
  assert.equal(caller.favourite, caller.second);
});

await test("a replica that holds one call in ten is left", async (t) => {
  const caller = new Caller(t);
  const used = await caller.call(100, caller.holding(900, { every: 10 }));
  assert.equal(used.lastIndexOf(caller.first), 10);
});

await test("a client that calls rarely and in bursts leaves too", async (t) => {
  const caller = new Caller(t);
  const used = await caller.call(10, caller.holding(300), { atOnce: 64, rest: 3_600_000 });
  assert.equal(used.lastIndexOf(caller.first), 2);
});

await test("timing continues after an error", async (t) => {
  const caller = new Caller(t);
  await assert.rejects(caller.ranking.observe(caller.first, WRITE, 1, () => Promise.reject(new Error("lost"))));
  await caller.call(3, caller.holding(900));
  assert.equal(caller.favourite, caller.second);
});

await test("one pause is excused, however many calls it holds up", async (t) => {
  const caller = new Caller(t);
  const used = await caller.call(10, (_to, call) => (call === 5 ? 2000 : 30), { atOnce: 64 });
  assert.deepEqual(new Set(used), new Set([caller.first]));
});

await test("slow disks do not drive a client back to a liar", async (t) => {
  const caller = new Caller(t);
  const used = await caller.call(400, caller.holding(800, { usual: 100 }));
  assert.equal(used.lastIndexOf(caller.first), 2);
});

await test("a near replica gets another chance", async (t) => {
  const caller = new Caller(t);
  await caller.call(10, (to) => (to === far ? 600 : 2000));
  assert.equal(caller.favourite, far);
  await caller.call(200, (to) => (to === far ? 600 : 30));
  assert.notEqual(caller.favourite, far);
});

await test("a client returns to a near replica if a distant one is no quicker", async (t) => {
  const used = await new Caller(t).call(30, (to) => (to === far ? 800 : 600), { cost: READ, rest: 0 });
  assert.equal(used.filter((to) => to === far).length, 3);
});

await test("an overload makes a client move only a few times a minute", async (t) => {
  const used = await new Caller(t).call(600, () => 1000, { rest: 0 });
  const moves = used.filter((to, i) => to !== used[i - 1]).length;
  assert.ok(moves <= 40, `it moved ${moves} times in ten minutes`);
});
