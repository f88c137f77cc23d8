import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { DEFAULT_MAX_DRIFT, DEFAULT_VIEW_CHANGE_TIMEOUT } from "../src/config.js";
import { ConfigError, loadConfig, parseConfig, parseKey } from "../src/node.js";

const SAMPLES = "../../internal/cluster/config/testdata/samples";

const a = `MCowBQYDK2VwAyEA${"a".repeat(42)}A=`;
const b = `MCowBQYDK2VwAyEA${"b".repeat(42)}A=`;
const file = (nodes: string) =>
  `---\ncluster_id: "${"1".repeat(64)}" # id\nnodes:${nodes}\nadmins:\n- ${a}\n# no vote yet: ${b}\n`;
const flow = file(` [{host: "::1", port: 1, key: ${a}},\n  {removed: true}, {host: b, port: 2, key: ${b}}]`);
const block = file(`\n- host: '::1'\n  port: 1\n  key: ${a}\n- removed: true # gone\n- {host: b, port: 2, key: ${b}}`);

function samples(directory: string): string[] {
  const names = readdirSync(join(SAMPLES, directory)).filter((name) => name.endsWith(".yaml"));
  assert.notEqual(names.length, 0, `${directory} has no samples`);
  return names.map((name) => join(SAMPLES, directory, name));
}

await test("each sample gives the cluster that the replicas read", async (t) => {
  const defaults = { maxDrift: DEFAULT_MAX_DRIFT, viewChangeTimeout: DEFAULT_VIEW_CHANGE_TIMEOUT };
  for (const directory of readdirSync(SAMPLES).filter((name) => !["README.md", "refused"].includes(name))) {
    const expected: unknown = JSON.parse(readFileSync(join(SAMPLES, directory, "cluster.json"), "utf8"));
    for (const path of samples(directory)) {
      await t.test(path, async () => assert.deepEqual({ ...defaults, ...(await loadConfig(path)) }, expected));
    }
  }
});

await test("the faulty samples are refused", async () => {
  for (const path of samples("refused")) await assert.rejects(loadConfig(path), ConfigError, path);
});

await test("a cluster without keys is refused for that reason", () => {
  assert.throws(() => parseConfig("nodes: [{host: a, port: 1}]"), /a cluster with keys/);
});

await test("removed and joining replicas keep their indexes, in each style of YAML", () => {
  for (const text of [flow, block, JSON.stringify(parseConfig(flow)), block.replaceAll("\n", "\r\n")]) {
    assert.deepEqual(parseConfig(text).replicas, [
      { key: a, host: "::1", port: 1, votes: true },
      null,
      { key: b, host: "b", port: 2, votes: false },
    ]);
  }
});

await test("times are read as the replicas read them", () => {
  const times = { "9": 9, ".5 # s": 0.5, "500 ms": 0.5, "2 seconds": 2, "'1 min'": 60, "1m30s": 90, "0x10": 3600 };
  for (const [text, seconds] of Object.entries(times)) {
    const config = parseConfig(`${flow}max_drift: ${text}\r\nloss%: 0\n`);
    assert.equal(parseConfig(JSON.stringify(config)).maxDrift, seconds, text);
  }
});

await test("unusable files are refused", async () => {
  for (const text of ["", flow.replace(b, a), flow.replace(a, "none"), flow.replace(" b,", " *b,"), flow + block]) {
    assert.throws(() => parseConfig(text), ConfigError, text);
  }
  await assert.rejects(parseKey(a), ConfigError);
  await assert.rejects(parseKey("-----BEGIN OPENSSH PRIVATE KEY-----"), /encrypted/);
});
