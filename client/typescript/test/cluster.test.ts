// Tests the libraries of both languages against one cluster, whose members are all replaced along the way.

import { test } from "node:test";

import { browser } from "./scenarios/browser.js";
import { calls } from "./scenarios/calls.js";
import { lies } from "./scenarios/lies.js";
import { manual } from "./scenarios/manual.js";
import { afterChanges, survival } from "./scenarios/survival.js";
import { PATIENCE, TestCluster } from "./support/cluster.js";
import { LANGUAGES, opener } from "./support/programs.js";
import type { Scenarios } from "./support/scenario.js";

const cluster = new TestCluster();
const limit = { timeout: 3 * PATIENCE };

async function inBothLanguages(scenarios: Scenarios): Promise<void> {
  for (const [name, scenario] of Object.entries(scenarios)) {
    for (const language of LANGUAGES) {
      await test(`${language}: ${name}`, limit, (t) => scenario(opener(t, cluster, language), cluster, t));
    }
  }
}

try {
  await cluster.start();
  await test("the programs in the manual print what it says", limit, () => manual(cluster));
  await inBothLanguages(lies);
  if (!process.env.QUICK) {
    await test("programs in both languages survive", limit, (t) => survival(t, cluster));
    await inBothLanguages({ ...afterChanges, ...calls });
    await test("a page in Chromium never shows a wrong or stale value", limit, (t) => browser(t, cluster));
  }
} finally {
  await cluster.stop();
}
