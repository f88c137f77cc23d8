// A cluster of real processes with keys, which runs the example ledger, kv or a program.
// tools/libraries/run sets BIN and APP.

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, cp, mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

/** This timeout only turns a hang into a failure. */
export const PATIENCE = 120_000;
export const PORT = Number(process.env.PORT ?? 26000);
export const PROXY = `http://127.0.0.1:${PORT + 50}`;
/** The directory in which both packages are installed. */
export const APP = process.env.APP ?? "";
export const PYTHON = join(APP, "venv/bin/python");

/** The requests in tools/libraries/released are signed for this cluster id. */
const CLUSTER_ID = "ab".repeat(32);

/** Repeats an assertion until it holds. */
export async function eventually(assertion: () => unknown): Promise<void> {
  for (const deadline = Date.now() + PATIENCE; ; await setTimeout(100)) {
    try {
      await assertion();
      return;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

async function kill(child: ChildProcess | undefined, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
  if (child?.kill(signal)) await once(child, "exit");
}

export class TestCluster {
  #dir = "";
  readonly #children: ChildProcess[] = [];
  readonly #homes: string[] = [];
  readonly #replicas: ChildProcess[] = [];

  constructor(
    readonly server: "ledger" | "pbftd" = "ledger",
    readonly app: "kv" | "program" = "kv",
    /** The directory of the programs. */
    readonly bin = process.env.BIN ?? "",
  ) {}

  path(name: string): string {
    return join(this.#dir, name);
  }

  keyFile(index: number): string {
    return join(this.#homes[index] ?? ".", `replica-${index}.pem`);
  }

  async start(settings = ""): Promise<void> {
    this.#dir = await mkdtemp(join(tmpdir(), "pbft-libraries-"));
    const indexes = [0, 1, 2, 3];
    const app = this.server === "pbftd" ? ["--app", this.app] : [];
    await this.run(
      this.#program(this.server),
      "init",
      ".",
      ...app,
      "--hosts",
      indexes.map((i) => `127.0.0.1:${PORT + i}`).join(),
    );
    const generated = await readFile(this.path("pbft.yaml"), "utf8");
    const file = generated.replace(/^cluster_id:.*/m, `cluster_id: ${CLUSTER_ID}`);
    await writeFile(this.path("pbft.yaml"), `${file}client_window: 64\nckpt_interval: 16\n${settings}`);
    await copyFile(this.path("pbft.yaml"), this.path("founding.yaml"));
    for (const i of indexes) this.startReplica(i);
    await this.healthy();
    for (const name of ["north", "web"]) {
      await this.pbft("grant", name, await this.pbft("key", `${name}.pem`), "--rights", "submit,read", "--ids", "100");
    }
    await this.pbft("key", "stranger.pem");
    const origin = `http://127.0.0.1:${PORT + 51}`;
    const flags = ["--listen", new URL(PROXY).host, "--origin", origin, "--allow-anonymous"];
    this.#spawn("pbft", ["--key", "web.pem", "serve", ...flags]);
    await eventually(async () => assert.ok((await fetch(`${PROXY}/readyz`)).ok));
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => kill(child)));
    await rm(this.#dir, { recursive: true });
  }

  async run(file: string, ...args: string[]): Promise<string> {
    return (await promisify(execFile)(file, args, { cwd: this.#dir, timeout: PATIENCE })).stdout.trim();
  }

  pbft(...args: string[]): Promise<string> {
    return this.run(this.#program("pbft"), ...args);
  }

  async healthy(): Promise<void> {
    await eventually(async () => assert.equal((await this.pbft("status")).match(/ normal /g)?.length, 4));
  }

  async primary(): Promise<number> {
    const [line = ""] = (await this.pbft("status", "--json")).split("\n");
    const { agreed } = (JSON.parse(line) as { cluster: { agreed: { primary: number } } }).cluster;
    return agreed.primary >= 0 ? agreed.primary : this.primary();
  }

  startReplica(index: number, { dir = this.#homes[index] ?? ".", lie = "" } = {}): void {
    this.#homes[index] = dir;
    this.#replicas[index] = this.#spawn(this.server, ["-i", `${index}`], dir, { PBFT_LIE: lie });
  }

  killReplica(index: number): Promise<void> {
    return kill(this.#replicas[index]);
  }

  /** Replaces a replica by one with a new key and an empty disk, and returns that key. */
  async replace(index: number, port: number): Promise<string> {
    const dir = `host-${this.#children.length}`;
    await mkdir(this.path(dir));
    const key = await this.run(this.#program(this.server), "key", `${dir}/replica-${index}.pem`);
    await this.pbft("member", "replace", `${index}`, `127.0.0.1:${port}`, key, "--write");
    const file = await this.pbft("member", "list", "--file");
    await writeFile(this.path(`${dir}/pbft.yaml`), file.replace(/^data_dir:.*/m, ""));
    await this.killReplica(index);
    this.startReplica(index, { dir });
    await this.healthy();
    return key;
  }

  /** Stops the cluster, and seals and restarts it without replica 3. */
  async seal(...changes: string[]): Promise<void> {
    await this.#halt();
    const indexes = [0, 1, 2];
    const recover = (i: number, ...args: string[]) =>
      this.run(this.#program(this.server), "recover", ...args, "-i", `${i}`, "-c", `${i}.yaml`);
    const finish = (i: number) => recover(i, "finish", ...indexes.map((voter) => `${voter}.vote`));
    for (const i of indexes) await copyFile(this.path("pbft.yaml"), this.path(`${i}.yaml`));

    // While clients write, the replicas may stop at different batches. They then catch up and vote again, as advised.
    let again: string[] = [];
    for (let round = 1; ; round++) {
      for (const i of indexes) await writeFile(this.path(`${i}.vote`), await recover(i, "seal", ...changes, ...again));
      try {
        await finish(0);
        break;
      } catch (error) {
        const epoch = /stopped at different batches.*?--epoch (\d+)/s.exec(String(error))?.[1];
        if (epoch === undefined || round === 5) throw error;
        again = ["--epoch", epoch];
      }
      for (const i of this.#replicas.keys()) this.startReplica(i);
      await this.healthy();
      await this.#halt();
    }

    for (const i of indexes.slice(1)) await finish(i);
    await copyFile(this.path("0.yaml"), this.path("pbft.yaml"));
    for (const i of indexes) this.startReplica(i);
  }

  /** Runs a function, and then seals the cluster with the data that it had before. */
  async sealAndLose(doomed: () => Promise<void>): Promise<void> {
    await this.#halt();
    await cp(this.path("data"), this.path("earlier"), { recursive: true });
    for (const i of this.#replicas.keys()) this.startReplica(i);
    await doomed();

    await this.#halt();
    await rm(this.path("data"), { recursive: true });
    await rename(this.path("earlier"), this.path("data"));
    await this.seal();
  }

  /** Stops the cluster, and starts a new one from a backup at the same addresses. Its file is restored/pbft.yaml. */
  async restore(backup: string): Promise<void> {
    await this.#halt();
    const indexes = [0, 1, 2, 3];
    const hosts = indexes.map((i) => `127.0.0.1:${PORT + i}`).join();
    await this.run(this.#program(this.server), "recover", "restore", backup, "restored", "--hosts", hosts);
    for (const i of indexes) this.startReplica(i, { dir: "restored" });
  }

  #program(name: string): string {
    return join(this.bin, name);
  }

  async #halt(): Promise<void> {
    await Promise.all(this.#replicas.map((child) => kill(child, "SIGTERM")));
  }

  #spawn(name: string, args: string[], dir = ".", env = {}): ChildProcess {
    const stdio = process.env.VERBOSE ? "inherit" : "ignore";
    const child = spawn(this.#program(name), args, { cwd: this.path(dir), env: { ...process.env, ...env }, stdio });
    this.#children.push(child);
    return child;
  }
}
