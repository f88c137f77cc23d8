// Tests the libraries of both languages against a ledger, whose members are all replaced along the way, and then
// against kv and a program.

import { test } from "node:test";

import { browser } from "./scenarios/browser.js";
import { calls } from "./scenarios/calls.js";
import { groups, groupsSurvive } from "./scenarios/groups.js";
import { kv } from "./scenarios/kv.js";
import { lies } from "./scenarios/lies.js";
import { manual } from "./scenarios/manual.js";
import { asyncioMirror, lossySeal, mirrors, restore, trimmedMirrors } from "./scenarios/mirror.js";
import { once, onceWithoutHistory } from "./scenarios/once.js";
import { outcomes, trimmedHistory } from "./scenarios/outcomes.js";
import { primaries } from "./scenarios/primaries.js";
import { released } from "./scenarios/released.js";
import { seals } from "./scenarios/seals.js";
import { defaultsSurvive, services, servicesSurvive } from "./scenarios/service.js";
import { forking, sharing } from "./scenarios/sharing.js";
import { sqlite } from "./scenarios/sqlite.js";
import { store } from "./scenarios/store.js";
import { afterChanges, survival } from "./scenarios/survival.js";
import { PATIENCE, TestCluster } from "./support/cluster.js";
import { LANGUAGES, opener } from "./support/programs.js";
import type { Scenarios } from "./support/scenario.js";

let cluster = new TestCluster();
const limit = { timeout: 3 * PATIENCE };

async function inBothLanguages(scenarios: Scenarios): Promise<void> {
  for (const [name, scenario] of Object.entries(scenarios)) {
    for (const language of LANGUAGES) {
      await test(`${language}: ${name}`, limit, (t) => scenario(opener(t, cluster, language), cluster, t));
    }
  }
}

async function startWithSpaces(): Promise<void> {
  await cluster.start();
  for (const name of ["north", "web"]) {
    await cluster.pbft("space", "set", `${name}/`, "--write", name, "--quota", "10MiB");
  }
}

try {
  await cluster.start();
  await test("the programs in the manual print what it says", limit, () => manual(cluster, "north/anna|north/ben"));
  await inBothLanguages({ ...lies, ...sharing, ...outcomes, ...once });
  await test("forked workers share Python's clients", limit, (t) => forking(opener(t, cluster, "node"), cluster));
  if (!process.env.QUICK) {
    await test("programs in both languages survive", limit, (t) => survival(t, cluster));
    await inBothLanguages({ ...afterChanges, ...calls });
    await test("a page in Chromium never shows a wrong or stale value", limit, (t) => browser(t, cluster));
  }
} finally {
  await cluster.stop();
}

cluster = new TestCluster("pbftd");
try {
  await startWithSpaces();
  await inBothLanguages({ ...kv, ...store, ...groups, ...services, ...mirrors, ...primaries });
  await test("a mirror in asyncio survives a cancelled wait", limit, () => asyncioMirror(cluster));
  await test("the requests that the releases have stored are executed once", limit, (t) => released(t, cluster));
  await test("the manual's programs for kv print what it says", limit, () =>
    manual(cluster, "north/colour|atomic|lock\\(|page\\("),
  );
  await test("the programs on the page about feeds print what it says", limit, () => manual(cluster, "", "feeds.md"));
  if (!process.env.QUICK) await test("a follower survives a seal, or says what to do", limit, (t) => seals(t, cluster));
} finally {
  await cluster.stop();
}

cluster = new TestCluster("pbftd", "program");
try {
  await cluster.start();
  await test("the example keeps a table in step with the ledger, despite crashes", limit, (t) => sqlite(t, cluster));
} finally {
  await cluster.stop();
}

if (!process.env.QUICK) {
  cluster = new TestCluster("pbftd");
  try {
    await cluster.start("history_keep: 1MiB\nhistory_bytes: 1MiB\n");
    await inBothLanguages({ ...trimmedHistory, ...onceWithoutHistory });
    await test("a mirror starts afresh once its changes have been deleted", limit, (t) => trimmedMirrors(t, cluster));
    await test("feeds and mirrors notice a seal that has lost batches", limit, (t) => lossySeal(t, cluster));
    await test("feeds and mirrors notice a restore", limit, (t) => restore(t, cluster));
  } finally {
    await cluster.stop();
  }
}

if (!process.env.QUICK) {
  cluster = new TestCluster("pbftd");
  try {
    await startWithSpaces();
    await test("grouped writes run exactly once", limit, (t) => groupsSurvive(t, cluster));
  } finally {
    await cluster.stop();
  }

  cluster = new TestCluster("pbftd");
  try {
    await cluster.start();
    await test("the writes of a name's many processes run exactly once", limit, (t) => servicesSurvive(t, cluster));
  } finally {
    await cluster.stop();
  }

  for (const language of LANGUAGES) {
    cluster = new TestCluster("pbftd");
    try {
      await cluster.start();
      await test(`${language}: six busy processes with default options write exactly once`, limit, (t) =>
        defaultsSurvive(t, cluster, language),
      );
    } finally {
      await cluster.stop();
    }
  }
}
