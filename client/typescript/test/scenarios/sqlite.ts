// Runs examples/mirror beside the ledger program.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";

import { eventually, PYTHON, type TestCluster } from "../support/cluster.js";
import { opener } from "../support/programs.js";

const EXAMPLES = resolve("../../examples");
const ACCOUNTS = ["north/a", "north/b", "north/c"];
const QUERY = `import json, sqlite3
print(json.dumps(sqlite3.connect("report.db").execute("SELECT * FROM accounts ORDER BY name").fetchall()))`;

export async function sqlite(t: TestContext, cluster: TestCluster): Promise<void> {
  await cluster.pbft("program", "propose", `${EXAMPLES}/programs/ledger.star`, "--reason", "a test");
  await cluster.pbft("grant", "report", "--key-file", "report.pem", "--rights", "backup");
  const bank = await opener(t, cluster, "node")();
  const submit = (op: string) => bank.submit(op);
  for (const account of ACCOUNTS) {
    await submit(`open ${account}`);
    await submit(`deposit ${account} 100000`);
  }

  const printed: string[] = [];
  const start = () => {
    const args = [`${EXAMPLES}/mirror/accounts.py`, "pbft.yaml", "report.pem", "report.db"];
    const child = spawn(PYTHON, args, { cwd: cluster.path("."), stdio: ["ignore", "pipe", "inherit"] });
    createInterface(child.stdout).on("line", (line) => printed.push(line));
    t.after(() => child.kill("SIGKILL"));
    return child;
  };
  const rows = async () => JSON.parse(await cluster.run(PYTHON, "-c", QUERY)) as [string, number, number][];

  // A transfer changes two rows, so a table that held a part of a batch would have the wrong total.
  let paying = true;
  const payers = ACCOUNTS.map(async (payer, i) => {
    while (paying) await submit(`transfer ${payer} ${ACCOUNTS.at(i - 1)} ${i + 1}`);
  });
  try {
    for (let crash = 0; crash < 3; crash++) {
      const before = printed.length;
      const child = start();
      await eventually(() => assert.ok(printed.length > before + 3));
      child.kill("SIGKILL");
      await once(child, "close");
      assert.equal(
        (await rows()).reduce((sum, [, balance]) => sum + balance, 0),
        300000,
      );
    }
  } finally {
    paying = false;
    await Promise.all(payers);
  }

  // Only a timer releases the second hold.
  await submit("hold north/a north/b 7 1h");
  await submit("hold north/b north/c 9 1s");
  start();
  await eventually(async () => {
    const table = (await rows()).map(([, balance, reserved]) => `${balance}, of which ${reserved} reserved`);
    const answers = await Promise.all(ACCOUNTS.map((account) => bank.read(`balance ${account}`)));
    assert.deepEqual(
      table,
      answers.map(({ text }) => text),
    );
    assert.deepEqual(
      table.map((text) => text.split(" ")[3]),
      ["7", "0", "0"],
    );
  });

  assert.deepEqual(
    printed.filter((line) => line.includes("fresh copy")),
    ["making a fresh copy: new"],
  );
}
