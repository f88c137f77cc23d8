import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

import type { AtomicResult, Step } from "../src/atomic.js";
import {
  ApplicationError,
  ConditionError,
  LockedError,
  LockLostError,
  UnavailableError,
  UnknownOutcomeError,
} from "../src/errors.js";
import { type Store, takeLock } from "../src/lock.js";
import type { AtomicOptions, LockOptions } from "../src/options.js";
import type { Place } from "../src/places.js";
import { pause } from "../src/signal.js";
import { FakeCluster } from "./support/fakes.js";

/** This is how long a lock with the default settings is held without a renewal. */
const SAFE = 22_750;

/** Holds one lock, which never expires, and runs on clocks that the test moves. */
class FakeStore implements Store {
  config: Store["config"] = { clusterId: "", epoch: 0, clientWindow: 1, replicas: [] };
  clientId = "shop";
  timeout = 30_000;
  holder: string | undefined;
  ttlSeconds: number | undefined;
  fence = 0;
  lines: Store["lines"] = new Map();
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
      return { valueBytes: [this.holder && new TextEncoder().encode(this.holder)] } as AtomicResult;
    }

    this.writes++;
    if (this.holder !== ("value" in condition ? condition.value : undefined)) throw new ConditionError({} as never, 0);
    this.holder = step?.op === "put" ? (step.value as string) : undefined;
    this.ttlSeconds = step?.op === "put" ? step.ttlSeconds : undefined;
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

  /** Makes releases wait, as they do behind earlier writes, until the returned controller is aborted. */
  holdReleases(): AbortController {
    const backlog = new AbortController();
    const atomic = this.atomic.bind(this);
    this.t.mock.method(this as Store, "atomic", async (steps: Step[], options: AtomicOptions, place?: Place) => {
      if (place === "last") {
        await pause(options.timeout ?? 0, backlog.signal, options.signal ?? backlog.signal);
        if (!backlog.signal.aborted) throw new UnavailableError("no answer");
      }
      return atomic(steps, options);
    });
    return backlog;
  }

  /** Lets each call time out, and returns a function that ends this. */
  cutOff(): () => void {
    const { mock } = this.t.mock.method(this as Store, "atomic", async (_: Step[], { timeout = 0 }: AtomicOptions) => {
      if (timeout < Infinity) await new Promise((resolve) => setTimeout(resolve, timeout));
      else await new Promise(() => undefined);
      throw new UnavailableError("nobody listens");
    });
    return () => mock.restore();
  }

  /** Makes the outcome of the next write unknown. */
  hideOutcome(then: () => void = () => undefined): void {
    this.answer = () => {
      this.answer = () => undefined;
      then();
      throw new UnknownOutcomeError({} as never, new Error("no answer"), false, false);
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
  await first.release();
  await first.release();
  assert.equal(first.signal.aborted, true);

  await store.pass(1000); // After so long, the client first makes way for others.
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
  assert.equal(store.lines.size, 0);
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

await test("a late renewal does not revive a lock", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  store.answer = () => (store.wall += store.writes === 2 ? SAFE * 0.8 : 0);
  while (store.writes < 2) await store.pass(50);
  assert.equal(lock.held(), false);
});

for (const clock of ["monotonic", "wall"] as const) {
  await test(`the ${clock} clock alone ends a lock, for good`, async (t) => {
    const store = new FakeStore(t);
    const lock = await takeLock(store, "k", {});
    store[clock] += SAFE;
    assert.equal(lock.held(), false);
    store[clock] -= SAFE;
    assert.equal(lock.held(), false);
    await assert.rejects(lock.release(), LockLostError);
    assert.equal(store.holder, undefined);
  });
}

await test("a holder notices that its key is gone, and leaves the next one's alone", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  store.holder = "other";
  await store.pass(SAFE / 3 + 100);
  assert.equal(lock.held(), false);
  await assert.rejects(lock.release(), LockLostError);
  assert.equal(store.holder, "other");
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

await test("a release reports a loss that the holder has not noticed", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  store.holder = undefined;
  await assert.rejects(lock.release(), LockLostError);
});

await test("a client's waiters get a lock in order and without a pause", async (t) => {
  const store = new FakeStore(t);
  const takeTurn = async () => {
    const lock = await takeLock(store, "k", {});
    await lock.release();
    return lock.fence;
  };

  const first = await takeLock(store, "k", {});
  const waiters = [takeTurn(), takeTurn(), takeTurn()];
  await store.pass(50);
  await first.release();
  assert.deepEqual(await Promise.all([...waiters, takeTurn()]), [2n, 3n, 4n, 5n]);

  await store.pass(1000);
  assert.equal(store.lines.size, 0);
});

await test("a client that keeps taking a lock makes way for others", async (t) => {
  const store = new FakeStore(t);
  const rests = [];
  for (let turn = 0; turn < 7; turn++) {
    const began = store.monotonic;
    const taking = takeLock(store, "k", {});
    await setImmediate();
    while (store.holder === undefined) await store.pass(50);
    rests.push(store.monotonic - began);

    await store.pass(2000);
    await (await taking).release();
  }
  assert.deepEqual(rests, [0, 0, 0, 1000, 0, 0, 1000]);
});

for (const [silence, name] of [
  [1000, "LockedError"],
  [10_000, "UnavailableError"],
] as const) {
  await test(`waiters that time out after ${silence} ms without an answer get the ${name}`, async (t) => {
    const store = new FakeStore(t);
    const timeout = new AbortController();
    store.holder = "other";
    store.call = (_, work) => work(timeout.signal);
    const waiters = [1, 2].map(() => assert.rejects(takeLock(store, "k", {}), { name }));
    await store.pass(50);

    store.atomic = () => Promise.reject(new UnavailableError("no answer"));
    await store.pass(silence);
    timeout.abort();
    await Promise.all(waiters);
  });
}

await test("a token begins with its holder's label", async (t) => {
  const store = new FakeStore(t);
  const labels = { "shop/web-1.a_b": "shop/web-1.a_b", 'é:"😀~': "_____", ["x".repeat(65)]: "x".repeat(64) };
  for (const [clientId, label] of Object.entries(labels)) {
    store.clientId = clientId;
    const lock = await takeLock(store, "k", {});
    assert.match(lock.token, new RegExp(`^${label}:[0-9a-f]{16}-[0-9a-f]{32}$`));
    await lock.release();
  }
});

await test("only a well-formed label is quoted", async (t) => {
  const store = new FakeStore(t);
  const message = 'somebody else holds the lock "k"';
  for (store.holder of ["", ":a", "0123-abcd", "a b:c", "\na:b", "\x1b[2J:", "\ufffd:", `${"x".repeat(65)}:`]) {
    await assert.rejects(takeLock(store, "k", { wait: false }), { message });
  }

  store.holder = "a@north/web:1:\n";
  const labelled = `${message}, and calls itself "a@north/web"`;
  await assert.rejects(takeLock(store, "k", { wait: false }), { message: labelled });
});

await test("a waiter leaves the token of a sibling alone", async (t) => {
  const store = new FakeStore(t);
  const { token } = await takeLock(store, "k", {});
  await assert.rejects(takeLock(store, "k", { wait: false }), /itself "shop"/);
  assert.equal(store.holder, token);
});

await test("a waiter warns once of each outage", async (t) => {
  const store = new FakeStore(t);
  const { mock: warn } = t.mock.method(console, "warn", () => undefined);
  const warnings = () => warn.calls.map((call) => String(call.arguments[0])).filter((text) => text.startsWith("pbft"));
  const warning = 'pbft-client: no quorum has served the waiter for the lock "k" for 10 s: nobody listens';
  store.holder = "other";
  void takeLock(store, "k", {});

  for (const earlier of [[], [warning]]) {
    await store.pass(40_000);
    const reconnect = store.cutOff();
    await store.pass(9000);
    assert.deepEqual(warnings(), earlier);
    await store.pass(2000);
    assert.deepEqual(warnings(), [...earlier, warning]);
    await store.pass(60_000);
    reconnect();
  }
});

await test("a holder says why its renewals have failed", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  const reconnect = store.cutOff();
  await store.pass(SAFE);
  reconnect();

  const reason = /not renewed within 22750 ms: nobody listens/;
  assert.match(String(lock.signal.reason), reason);
  await assert.rejects(lock.release(), reason);
});

await test("the key is renewed while its release waits for earlier writes", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  const backlog = store.holdReleases();
  const releasing = lock.release();
  await store.pass(2 * SAFE + 1000);
  await releasing;
  assert.deepEqual([store.writes, lock.held()], [7, false]);

  backlog.abort();
  await store.pass(SAFE);
  assert.deepEqual([store.writes, store.holder], [8, undefined]);
});

await test("a release gives up once the key has expired", async (t) => {
  const store = new FakeStore(t);
  const lock = await takeLock(store, "k", {});
  const backlog = store.holdReleases();
  store.answer = () => Promise.reject(new UnavailableError("nobody listens"));
  void lock.release();
  await store.pass(36_000);

  const { writes } = store;
  backlog.abort();
  await store.pass(SAFE);
  assert.equal(store.writes, writes);
});

await test("a holder allows for clocks that differ by max_drift", async (t) => {
  const store = new FakeStore(t);
  for (const { maxDrift, options, ttlSeconds, safe } of [
    { maxDrift: 5, options: {}, ttlSeconds: 35, safe: SAFE },
    { maxDrift: 20, options: {}, ttlSeconds: 65, safe: SAFE },
    { maxDrift: 5, options: { ttlSeconds: 19.5 }, ttlSeconds: 19.5, safe: 7250 },
  ]) {
    store.config = { ...store.config, maxDrift };
    store.holder = undefined;
    const lock = await takeLock(store, `k${ttlSeconds}`, options);
    assert.equal(store.ttlSeconds, ttlSeconds);

    const reconnect = store.cutOff();
    await store.pass(safe - 50);
    assert.equal(lock.held(), true);
    await store.pass(50);
    assert.equal(lock.held(), false);
    reconnect();
  }
});

await test("a time to live that could not be safe is refused", async (t) => {
  const store = new FakeStore(t);
  await assert.rejects(takeLock(store, "k", { ttlSeconds: 19.499 }), /at least 19\.5,/);
  store.config = { ...store.config, maxDrift: 20 };
  await assert.rejects(takeLock(store, "k", { ttlSeconds: 35 }), /at least 49\.5,/);
});

await test("a callback is refused, because it would never run", async (t) => {
  const client = new FakeCluster(t).client();
  const lock = client.lock.bind(client) as (...given: unknown[]) => Promise<unknown>;
  await assert.rejects(lock("k", assert.fail), /no callback/);
  await assert.rejects(lock("k", {}, assert.fail), /no callback/);
});

await test("a lock's errors speak of what the caller knows", async (t) => {
  const store = new FakeStore(t);
  for (const [step, name] of ["the lock's key", "the counter"].entries()) {
    store.holder = undefined;
    store.answer = () => Promise.reject(new ApplicationError("no", { text: `ERROR steps[${step}]: why` } as never));
    await assert.rejects(takeLock(store, "k", {}), { name: "ApplicationError", message: new RegExp(`${name}: why$`) });
  }
  await assert.rejects(takeLock(store, "k", { timeout: 0 }), /set wait to false/);
  await assert.rejects(takeLock(store, "k", { ttlSeconds: "60" as never }), /got "60"/);
});
