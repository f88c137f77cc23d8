// The processes of a service share a key, and spread out over the client ids of its name.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { eventually, PATIENCE, PROXY, type TestCluster } from "../support/cluster.js";
import { LANGUAGES, opener, type Program, spawnProgram, unique } from "../support/programs.js";
import type { Scenarios } from "../support/scenario.js";
import { range } from "../support/steps.js";
import { addAtOnce, ascending, counted } from "./groups.js";

/** Grants a new name, and returns the options of its processes and a function that lists its ids. */
async function grantService(cluster: TestCluster, ids?: number) {
  const name = unique().replace("north/", "shop-");
  const key = cluster.path(`${name}.pem`);
  await cluster.pbft("grant", name, await cluster.pbft("key", key), ...(ids ? ["--ids", `${ids}`] : []));
  await cluster.pbft("space", "set", `${name}/`, "--write", name, "--quota", "1MiB");

  const listIds = async () => (await cluster.pbft("--key", key, "ids")).split("\n");
  return { name, options: { key, clientId: name, service: undefined }, listIds };
}

/** Has all programs write at once, until each has an id to itself. Returns the last receipt of each. */
async function spreadOut(programs: Program[], key: string) {
  const round = (program: Program) => Promise.all(range(8).map(() => program.put([key, "x"])));
  let receipts: Awaited<ReturnType<Program["put"]>>[] = [];
  await eventually(async () => {
    receipts = (await Promise.all(programs.map(round))).flatMap((own) => own.slice(-1));
    assert.equal(new Set(receipts.map(({ client }) => client)).size, programs.length);
  });
  return receipts;
}

export const services: Scenarios = {
  async "processes find ids of their own, and later ones reuse them"(open, cluster) {
    const { name, options, listIds } = await grantService(cluster, 6);
    for (const route of [{}, { urls: [PROXY] }]) {
      const programs = await Promise.all(range(3).map(() => open({ ...options, ...route })));
      const receipts = await spreadOut(programs, `${name}/a`);
      assert.deepEqual(await listIds(), [name, `${name}/~1`, `${name}/~2`]);

      for (const { client, number, batch } of receipts) {
        const found = await programs[0]?.receipt(number);
        assert.deepEqual([found?.client, found?.batch], [client, batch]);
      }
    }
  },

  async "a name with a single id only gets slower, unless a process insists on another"(open, cluster) {
    const { name, options } = await grantService(cluster, 1);
    const programs = await Promise.all(range(3).map(() => open(options)));
    const sums = await Promise.all(programs.map((program) => addAtOnce(program, `${name}/sum`, 20)));
    assert.deepEqual(ascending(sums.flat()), counted(60));

    const stray = await open({ ...options, clientId: `${name}/pod-16` });
    await assert.rejects(stray.put([`${name}/a`, "x"]), { message: /one too many.*use an id that exists/ });
  },
};

/**
 * Keeps some programs adding to a counter from before a disturbance until after it. The sums, together with the earlier
 * ones, must then show that each addition was executed exactly once.
 */
async function addDuring(
  programs: Program[],
  key: string,
  sums: string[],
  pause: number,
  disturbance: () => Promise<unknown>,
) {
  let over = false;
  const work = async (program: Program) => {
    for (let rounds = 0; !over || rounds++ < 1; await setTimeout(pause)) {
      sums.push(...(await addAtOnce(program, key, 4)));
    }
  };
  const disturbed = setTimeout(200).then(disturbance);
  await Promise.all([...programs.map(work), disturbed.finally(() => (over = true))]);
  assert.deepEqual(ascending(sums), counted(sums.length));
  assert.equal(await programs[0]?.get(key), `${sums.length}`);
}

async function killPrimary(cluster: TestCluster, during: (kill: () => Promise<void>) => Promise<void>): Promise<void> {
  const primary = await cluster.primary();
  await during(() => cluster.killReplica(primary));
  cluster.startReplica(primary);
  await cluster.healthy();
}

/** Six processes share a key with the default grant. They set no option but a timeout that suits a slow machine. */
export async function defaultsSurvive(t: TestContext, cluster: TestCluster, language: string): Promise<void> {
  const { name, options, listIds } = await grantService(cluster);
  const files = { config: cluster.path("founding.yaml"), key: options.key };
  const programs = range(6).map(() => spawnProgram(language, { ...files, timeout: PATIENCE }));
  t.after(() => Promise.all(programs.map((program) => program.close())));
  await spreadOut(programs, `${name}/a`);

  const sums: string[] = [];
  const during = (disturbance: () => Promise<unknown>) => addDuring(programs, `${name}/sum`, sums, 0, disturbance);
  await t.test("a killed primary", () => killPrimary(cluster, during));
  await t.test("its killed successor", () => killPrimary(cluster, during));
  await t.test("a seal", () => during(() => cluster.seal()));

  const ids = await listIds();
  assert.ok(ids.filter((id) => !id.endsWith("/~reads")).length <= 8, ids.join());
}

/**
 * Keeps more processes adding to one counter than their name has ids for, while others crash and the cluster is
 * disturbed. LATEST is the directory with the sources of a release, whose libraries then take part.
 */
export async function servicesSurvive(t: TestContext, cluster: TestCluster): Promise<void> {
  const { name, options, listIds } = await grantService(cluster, 8);
  const key = `${name}/sum`;
  const programs: Program[] = [];
  for (const language of LANGUAGES) {
    programs.push(...(await Promise.all(range(2).map(() => opener(t, cluster, language)(options)))));
    if (!process.env.LATEST) continue;
    const released = { ...options, service: false, groupWrites: language === "node" };
    programs.push(await opener(t, cluster, language, process.env.LATEST)(released));
  }

  const sums: string[] = [];
  const crash = async (language: string) => {
    const victim = await opener(t, cluster, language)(options);
    const jobs = range(16).map(() => ({ idempotencyKey: unique() }));
    const calls = jobs.map((job) => victim.add([key, 1], job));
    await Promise.any(calls);
    victim.crash();
    await Promise.allSettled(calls);

    const heir = programs[0] ?? assert.fail();
    sums.push(...(await Promise.all(jobs.map((job) => heir.add([key, 1], job)))));
  };

  const during = (disturbance: () => Promise<unknown>) => addDuring(programs, key, sums, 20, disturbance);
  await t.test("killed processes", () => during(() => Promise.all(LANGUAGES.map(crash))));
  await t.test("a killed primary", () => killPrimary(cluster, during));
  await t.test("a seal", () => during(() => cluster.seal()));

  const ids = await listIds();
  assert.ok(ids.length > 1 && ids.filter((id) => !id.endsWith("/~reads")).length <= 4, ids.join());
}
