// Tests how much a client holds of responses that it has not verified, or has refused.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { VerificationError } from "../src/errors.js";
import { Failover, HedgeBudget, type Plan } from "../src/failover.js";
import { Intake } from "../src/intake.js";
import { Ranking } from "../src/ranking.js";
import { type Endpoint, fetchTransport, parseResponse } from "../src/transport.js";

const MIB = 1 << 20;
const LIAR = { url: "http://127.0.0.1:1" };
const CORRECT = { url: "http://127.0.0.1:2" };

/** An attempt whose body consists of some pieces. It holds them until it is aborted. */
class Attempt extends AbortController {
  held = 0;
  readonly received: Promise<unknown>;

  constructor(intake: Intake, url: string, count: number, size: number) {
    super();
    this.received = intake.share(url, this.signal).receive(this.#body(count, size));
    this.received.catch(() => undefined);
  }

  /** The pieces only claim their size, since copying them would make the test slow. */
  async *#body(count: number, size: number): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < count; i++) {
      yield await Promise.resolve(Object.defineProperty(new Uint8Array(), "length", { value: size }));
      this.held += size;
    }
  }
}

await test("parallel responses share a bound, and all arrive", async () => {
  const intake = new Intake();
  let waiting = Array.from({ length: 8 }, () => new Attempt(intake, "a", 96, MIB));
  while (waiting.length > 0) {
    await setImmediate();
    assert.ok(waiting.reduce((sum, { held }) => sum + held, 0) <= 128 * MIB + 8 * 65536);
    const complete = waiting.filter(({ held }) => held === 96 * MIB);
    assert.ok(complete.length > 0);
    for (const attempt of complete) attempt.abort();
    waiting = waiting.filter(({ signal }) => !signal.aborted);
  }
});

await test("small responses and other addresses do not wait", async () => {
  const intake = new Intake();
  const liars = Array.from({ length: 3 }, () => new Attempt(intake, "a", 1024, 65536));
  await setImmediate();
  const others = [new Attempt(intake, "a", 1, 65536), new Attempt(intake, "b", 1, 96 * MIB)];
  await setImmediate();
  assert.ok(liars.some(({ held }) => held < 64 * MIB));
  assert.deepEqual([others[0]?.held, others[1]?.held], [65536, 96 * MIB]);
});

await test("a response has a limit", async () => {
  await assert.rejects(new Attempt(new Intake(), "a", 97, MIB).received, VerificationError);
});

await test("a response may have many pieces only if they are large", async () => {
  await assert.doesNotReject(new Attempt(new Intake(), "a", 2000, 256).received);
  await assert.rejects(new Attempt(new Intake(), "a", 2000, 1).received, VerificationError);
});

function call<T>(t: TestContext, endpoints: Endpoint[], attempt: Plan<T>["attempt"]): Promise<T> {
  const limits = { refusalsNeeded: () => Infinity, patience: Infinity, weakQuorum: 2, warn: () => undefined };
  const plan = { endpoints: () => endpoints, attempt, hedges: new HedgeBudget(), ranking: new Ranking(), ...limits };
  return new Failover(plan).run(t.signal);
}

await test("a response is charged until its attempt ends, even with success", async (t) => {
  const body = new Uint8Array(33 * MIB).fill(0x20); // This is more than the pool, so only one fits at a time.
  body.set(Buffer.from("{}"));
  const response = () => new ReadableStream({ start: (stream) => (stream.enqueue(body), stream.close()) });
  t.mock.method(globalThis, "fetch", () => Promise.resolve({ status: 200, body: response() }));

  const ends: (() => void)[] = [];
  const attempt = async (endpoint: Endpoint, signal: AbortSignal) => {
    await fetchTransport.post(endpoint, "/", "{}", signal);
    await new Promise<void>((resolve) => ends.push(resolve));
  };
  const calls = [call(t, [LIAR], attempt), call(t, [LIAR], attempt)];
  t.mock.method(performance, "now", () => 1); // No attempt may time out.
  t.after(() => calls.forEach((ended) => void ended.catch(() => undefined)));

  for (const arrived of [1, 2]) {
    await setImmediate();
    assert.equal(ends.length, arrived);
    ends.at(-1)?.();
  }
  await Promise.all(calls);
});

await test("an error does not keep its response", async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const used = async () => {
    await setImmediate();
    /./.test("a"); // The engine keeps the text of the last match.
    collect();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };

  // These cause an error in a field, a refusal, and an error in the parser.
  const responses = [
    [200, '{"a":"', '"}'],
    [400, '{"code":"', '"}'],
    [200, '{"a":"', '"!'],
  ] as const;
  for (const [status, head, tail] of responses) {
    const body = Buffer.concat([Buffer.from(head), Buffer.alloc(8 * MIB, "A A "), Buffer.from(tail)]);
    await used();
    const before = await used();
    const during = await call(t, [LIAR, CORRECT], async (to) => {
      if (to === LIAR) return parseResponse(status, body).uint("a");
      await used();
      return used();
    });
    assert.ok(during - before < 4 * MIB, `${head} has left ${during - before} bytes of ${body.length}`);
  }
});
