import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import type { TestCluster } from "../support/cluster.js";
import { GROUPS, unique } from "../support/programs.js";
import { honest, type Relay } from "../support/relay.js";
import type { Scenarios } from "../support/scenario.js";
import { poseAsReplica } from "./lies.js";

/** Puts a relay in the place of each replica, and returns them with a file that leads to them. */
async function poseAsAll(t: TestContext, cluster: TestCluster) {
  const relays: Relay[] = [];
  for (const index of [0, 1, 2, 3]) relays.push((await poseAsReplica(t, cluster, cluster.keyFile(index))).relay);

  const ports = relays.map(({ port }) => port);
  const config = cluster.path("posed.yaml");
  const text = await readFile(cluster.path("founding.yaml"), "utf8");
  await writeFile(
    config,
    text.replace(/\bport: \d+/g, () => `port: ${ports.shift()}`),
  );
  return { relays, config };
}

export const primaries: Scenarios = {
  async "a new primary makes a client fetch or confirm nothing"(open, cluster, t) {
    const { relays, config } = await poseAsAll(t, cluster);
    const program = await open({ config });
    const key = unique();
    await program.put([key, "0"]);

    let chains = 0;
    for (const relay of relays) {
      relay.calls.length = relay.paths.length = 0;
      relay.otherwise = async (...args) => {
        const reply = await honest(...args);
        if (typeof reply !== "string" && (reply.answer ?? reply.receipt)?.chain) chains++;
        return reply;
      };
    }

    const began = Date.now();
    const writeDuring = async (event: Promise<unknown>) => {
      const over = event.then(() => true);
      while (!(await Promise.race([over, setTimeout(50, false)]))) await program.put([key, "1"]);
      await program.put([key, "2"]);
    };
    await writeDuring(cluster.pbft("handover"));

    const primary = await cluster.primary();
    Object.assign(relays[primary] ?? {}, { otherwise: () => Promise.reject(new Error("killed")) });
    await writeDuring(cluster.killReplica(primary));

    // A client probes all replicas when it starts, and then one every two seconds. A probe that fails is repeated.
    const probes = relays.flatMap(({ calls }) => calls).filter(({ subject }) => subject === "SUBJECT_NUMBERS").length;
    const seconds = (Date.now() - began) / 1000;
    const paths = new Set(relays.flatMap((relay) => relay.paths));
    t.diagnostic(`${probes} probes and ${chains} proofs of epochs in ${seconds} s, at ${[...paths].join(", ")}`);

    cluster.startReplica(primary);
    await cluster.healthy();
    assert.ok(probes <= relays.length + seconds, `the client sent ${probes} probes in ${seconds} s`);
    assert.equal(chains, 0);
    paths.delete("/v1/prove");
    if (GROUPS) paths.delete("/v1/submit"); // A write goes alone if its group is refused.
    assert.deepEqual([...paths], [GROUPS ? "/v1/submit_group" : "/v1/submit"]);
  },
};
