import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Numbers } from "../src/numbers.js";
import { watch } from "./support/steps.js";

const START = 2 ** 50;

function begin() {
  const numbers = new Numbers(64);
  numbers.learn(START);
  return { numbers, first: numbers.take() };
}

await test("a process on its own counts up from the highest number", () => {
  const { numbers, first } = begin();
  assert.ok(first >= START && first < START + 16);
  numbers.succeed(first, first + 1);
  assert.equal(numbers.take(), first + 1);
});

await test("an unsigned hint cannot close the numbers of others", () => {
  const { numbers, first } = begin();
  numbers.succeed(first, first + 64);
  assert.ok(numbers.stale);
  assert.equal(numbers.take(), first + 1);
});

await test("only an operation that keeps losing leaps beyond the window", (t) => {
  const { numbers, first } = begin();
  for (let i = 0; i < 20; i++) numbers.lose(true);
  t.mock.method(Math, "random", () => 0.999);
  assert.equal(numbers.take(3), first + 16);
  assert.ok(numbers.take(7) > first + 128);
});

await test("a request waits rather than close an earlier number", async () => {
  const { numbers } = begin();
  const finished: number[] = [];
  const send = (number: number) =>
    numbers.hold(START + number, async () => {
      await numbers.awaitTurn(START + number, new AbortController().signal);
      if (number === 0) await setImmediate();
      finished.push(number);
    });
  await Promise.all([0, 64, 63].map(send));
  assert.deepEqual(finished, [63, 0, 64]);
});

await test("no request waits for a number that other processes have closed", async (t) => {
  const { numbers } = begin();
  await numbers.hold(START, async () => {
    const waiting = watch(numbers.awaitTurn(START + 64, t.signal));
    numbers.learn(START + 65);
    await setImmediate();
    assert.ok(waiting.ended);
  });
});
