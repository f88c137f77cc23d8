import type { TestContext } from "node:test";

import type { TestCluster } from "./cluster.js";
import { type Open, type Program, unique } from "./programs.js";

/** Tests by name, each of which runs once for each language. */
export type Scenarios = Record<string, (open: Open, cluster: TestCluster, t: TestContext) => Promise<void>>;

/** These options are for an operation whose result does not matter, such as "help", which the ledger refuses. */
export const UNCHECKED = { check: false };

/** A read of the ledger that is too large to be answered without ordering. */
export const ORDERED_READ = "help".padEnd(5000);

export async function openAccount(program: Program): Promise<string> {
  const account = unique();
  await program.submit(`open ${account}`);
  return account;
}

export async function balance(program: Program, account: string): Promise<number> {
  return parseInt((await program.read(`balance ${account}`)).text);
}
