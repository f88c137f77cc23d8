import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Numbers } from "../src/numbers.js";

await test("numbers follow the clock only while all requests are settled", (t) => {
  let now = 1;
  t.mock.method(Date, "now", () => now);
  const numbers = new Numbers(64);
  assert.equal(numbers.take(), 1000);
  now = 9;
  assert.equal(numbers.take(), 1001);
  numbers.settle(1000);
  numbers.settle(1001);
  assert.equal(numbers.take(), 9000);
});

await test("a request waits rather than close an earlier number", async () => {
  const numbers = new Numbers(64);
  const finished: number[] = [];
  const send = (number: number) =>
    numbers.inTurn(number, new AbortController().signal, async () => {
      if (number === 0) await setImmediate();
      finished.push(number);
    });
  await Promise.all([0, 64, 63].map(send));
  assert.deepEqual(finished, [63, 0, 64]);
});
