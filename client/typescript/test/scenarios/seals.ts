import assert from "node:assert/strict";
import type { TestContext } from "node:test";

import type { TestCluster } from "../support/cluster.js";
import { LANGUAGES, opener } from "../support/programs.js";

export async function seals(t: TestContext, cluster: TestCluster): Promise<void> {
  await cluster.pbft("member", "set", "max_clients=12000", "--wait", "--write");
  const programs = await Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)()));
  const follow = async () => {
    const positions = await Promise.all(programs.map((program) => program.position()));
    return programs.map((program, i) => program.log(1, { from: positions[i] ?? "" }));
  };

  const followers = await follow();
  await cluster.seal();
  const [first] = await Promise.all(programs.slice(0, 1).map((program) => program.put(["north/a", "sealed"])));
  for (const [entry] of await Promise.all(followers)) assert.equal(entry?.number, first?.number);
  for (const program of programs) await program.put(["north/a", "again"]);

  const outdated = { name: "OutdatedConfigError", message: /current pbft.yaml/ };
  const stranded = (await follow()).map((follower) => assert.rejects(follower, outdated));
  await Promise.all([...stranded, cluster.seal("--replica-key", `3=${await cluster.pbft("key", "new.pem")}`)]);
}
