import assert from "node:assert/strict";
import { test } from "node:test";

import { Ranking } from "../src/ranking.js";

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

await test("replicas that fail or hold calls are left for a while", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const ranking = measured();
  ranking.avoid(a);
  for (let i = 0; i < 5; i++) ranking.served(b, 900);
  assert.deepEqual(ranking.order([far, a, b]), [far, b, a]);
  now = 61_000;
  assert.equal(ranking.order([far, a, b]).at(-1), far);
});
