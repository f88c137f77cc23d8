import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

import type { AtomicResult, Step } from "../src/atomic.js";
import { ConditionError, LockedError, UnknownOutcomeError } from "../src/errors.js";
import { type Store, takeLock } from "../src/lock.js";
import type { AtomicOptions, LockOptions } from "../src/options.js";

/** This is how long a lock with the default settings is held without a renewal. */
const SAFE = 22_750;

/** Holds one lock, which never expires, and runs on clocks that the test moves. */
class FakeStore implements Store {
  config = { clusterId: "", epoch: 0, clientWindow: 1, replicas: [] };
  timeout = 30_000;
  holder: string | undefined;
  fence = 0;
  queues: Store["queues"] = new Map();
  reads = 0;
  writes = 0;
  monotonic = 0;
  wall = 0;
  /** Runs between the execution of a write and its answer. */
  answer: () => unknown = () => undefined;

  constructor(readonly t: TestContext) {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    t.mock.method(performance, "now", () => this.monotonic);
    t.mock.method(Date, "now", () => this.wall);
  }

  async atomic([step, add]: Step[], { conditions: [condition] = [] }: AtomicOptions): Promise<AtomicResult> {
    if (!condition) {
      this.reads++;
      return { values: [this.holder] } as AtomicResult;
    }

    this.writes++;
    if (this.holder !== ("value" in condition ? condition.value : undefined)) throw new ConditionError({} as never, 0);
    this.holder = step?.op === "put" ? (step.value as string) : undefined;
    if (add) this.fence++;
    await this.answer();
    return { values: [undefined, String(this.fence)] } as AtomicResult;
  }

  call<T>({ signal }: LockOptions, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return work(signal ?? new AbortController().signal);
  }

  async pass(time: number): Promise<void> {
    for (let left = time; left > 0; left -= 50) {
      this.monotonic += 50;
      this.wall += 50;
      this.t.mock.timers.tick(50);
      await setImmediate();
    }
  }

  /** Makes the outcome of the next write unknown. */
  hideOutcome(then: () => void = () => undefined): void {
    this.answer = () => {
      this.answer = () => undefined;
      then();
      throw new UnknownOutcomeError({} as never, new Error("no answer"));
    };
  }
}

await test("a lock renews itself, and its waiters write nothing", async (t) => {
  const store = new FakeStore(t);
  const first = await takeLock(store, "k", {});
  await assert.rejects(takeLock(store, "k", { wait: false }), LockedError);
  const waiting = takeLock(store, "k", {});

  await store.pass(SAFE + 1000);
  assert.deepEqual([first.held(), store.writes], [true, 4]);
  assert.deepEqual([await first.release(), first.signal.aborted, await first.release()], [true, true, false]);

  await store.pass(750);
  assert.equal((await waiting).fence, 2n);
});

await test("only one of a client's waiters reads", async (t) => {
  const store = new FakeStore(t);
  store.holder = "other";
  const caller = new AbortController();
  setMaxListeners(0, caller.signal);
  const waiters = Array.from({ length: 100 }, () => takeLock(store, "k", { signal: caller.signal }));
  await store.pass(300);
  assert.deepEqual([store.reads, store.writes], [1, 0]);

  caller.abort();
  await Promise.all(waiters.map((waiter) => assert.rejects(waiter, { name: "UnavailableError" })));
  assert.equal(store.queues.size, 0);
});

await test("a holder counts from when its write was sent, and a late answer does not revive the lock", async (t) => {
  const store = new FakeStore(t);
  store.answer = () => store.pass(5000);
  const lock = await takeLock(store, "k", {});
  const { signal } = lock;

  let answer: (value?: unknown) => void = () => undefined;
  store.answer = () => new Promise((resolve) => (answer = resolve));
  await store.pass(SAFE - 5050);
  assert.equal(signal.aborted, false);
  await store.pass(50);
  assert.equal(signal.aborted, true);

  answer();
  await store.pass(50);
  assert.equal(lock.held(), false);
});

for (const clock of ["monotonic", "wall"] as const) {
  await test(`the ${clock} clock alone ends a lock, for good`, async (t) => {
    const store = new FakeStore(t);
    const lock = await takeLock(store, "k", {});
    store[clock] += SAFE;
    assert.equal(lock.held(), false);
    store[clock] -= SAFE;
    assert.deepEqual([lock.held(), await lock.release(), store.holder], [false, false, undefined]);
  });
}

await test("a holder notices that its key is gone, and leaves the next one's alone", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  store.holder = "other";
  await store.pass(SAFE / 3 + 100);
  assert.deepEqual([lock.held(), await lock.release(), store.holder], [false, false, "other"]);
});

await test("an attempt with an unknown outcome is released", async (t) => {
  const store = new FakeStore(t);
  const caller = new AbortController();
  store.hideOutcome(() => caller.abort());
  await assert.rejects(takeLock(store, "k", { signal: caller.signal }));
  assert.equal(store.holder, undefined);

  store.hideOutcome();
  const waiting = takeLock(store, "k", {});
  await store.pass(1000);
  assert.equal((await waiting).fence, 3n);
});
