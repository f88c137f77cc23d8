import assert from "node:assert/strict";
import type { TestContext } from "node:test";

import { PROXY, type TestCluster } from "../support/cluster.js";
import { LANGUAGES, opener, type Program } from "../support/programs.js";

export async function seals(t: TestContext, cluster: TestCluster): Promise<void> {
  await cluster.pbft("member", "set", "max_clients=12000", "--wait", "--write");
  const openAll = (options = {}) => Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)(options)));
  const programs = await openAll();
  const write = async (program: Program) => (await program.put(["north/a", "x"])).batch;
  for (const changes of [[], ["--replica-key", `3=${await cluster.pbft("key", "new.pem")}`]]) {
    const synced = (await programs[0]?.mirror("north/a"))?.at(-1);
    assert.ok(synced?.type === "synced");

    const from = `${Math.max(...(await Promise.all(programs.map(write)))) + 1}.0`;
    const followers = Promise.all(programs.map((program) => program.log(1, { from })));
    await cluster.seal(...changes);
    const batch = Math.min(...(await Promise.all(programs.map(write))));
    for (const [entry] of await followers) assert.equal(parseInt(entry?.next ?? ""), batch);

    // The feeds continue, but every seal resets a mirror.
    for (const program of programs) {
      const [first] = await program.mirror("north/a", { from: synced.mark });
      assert.deepEqual(first, { type: "reset", reason: "other_history" });
    }
  }

  // A relay cannot vouch for the new key.
  const outdated = { name: "OutdatedConfigError", message: /current pbft.yaml/ };
  const relayed = await openAll({ urls: [PROXY] });
  await Promise.all(relayed.map((program) => assert.rejects(program.log(1, { from: "1.0" }), outdated)));
}
