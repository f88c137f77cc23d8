// One interface to the clients of both languages, so that they are tested by the same scenarios.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";

import type { AddOptions, AtomicOptions, Lock, LockOptions, PageOptions, PutOptions, Step } from "../../src/index.js";
import type { MirrorItem } from "../../src/mirror.js";
import { connect, type ConnectOptions, loadConfig, verifyAnswer, verifyReceipt } from "../../src/node.js";
import { PATIENCE, PYTHON, type TestCluster } from "./cluster.js";

export const LANGUAGES = ["node", "python"] as const;
/** Whether programs have the option service, and so group their writes, unless a scenario says otherwise. */
export const GROUPS = Boolean(process.env.PBFT_TEST_SERVICE);
/** These options are for a program whose scenario concerns the receipt of a write, or its proof. */
export const SINGLY = { service: false };
export type Program = Awaited<ReturnType<typeof nodeProgram>>;
export type Open = (options?: Partial<ConnectOptions>) => Promise<Program>;

let serial = 0;

/** Returns a new name for an account or a client id. */
export const unique = () => `north/n${serial++}`;

/**
 * Returns a function that starts programs with the founding file. They end with the test. If `release` is the directory
 * of a release's sources, they use its library.
 */
export function opener(t: TestContext, cluster: TestCluster, language: string, release?: string): Open {
  return async (overrides) => {
    const files = { config: cluster.path("founding.yaml"), key: cluster.path("north.pem") };
    const options = { ...files, clientId: unique(), timeout: PATIENCE, service: GROUPS && !release, ...overrides };
    const program =
      language === "node"
        ? await nodeProgram(options, release ? await releasedConnect(cluster, release) : connect)
        : spawnProgram(language, options, release);
    t.after(() => program.close());
    return program;
  };
}

async function releasedConnect(cluster: TestCluster, release: string): Promise<typeof connect> {
  const { default: ts } = await import("typescript");
  const [sources, built] = [join(release, "client/typescript/src"), cluster.path(`release-${basename(release)}`)];
  await mkdir(built, { recursive: true });
  await writeFile(join(built, "package.json"), '{"type": "module"}');
  for (const name of await readdir(sources)) {
    const options = { target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.ESNext };
    const text = ts.transpile(await readFile(join(sources, name), "utf8"), options);
    await writeFile(join(built, name.replace(/ts$/, "js")), text);
  }
  return ((await import(join(built, "node.js"))) as { connect: typeof connect }).connect;
}

async function first<T>(count: number, feed: AsyncIterable<T>): Promise<T[]> {
  const items = [];
  for await (const item of feed) if (items.push(item) === count) break;
  return items;
}

/** Returns the items of a mirror up to the first mark that has reached a batch. */
async function untilSynced(batch: number, mirror: AsyncIterable<MirrorItem>): Promise<MirrorItem[]> {
  const items = [];
  for await (const item of mirror) {
    items.push(item);
    if (item.type === "synced" && item.batch >= batch) break;
  }
  return items;
}

export async function nodeProgram(options: ConnectOptions, connectWith: typeof connect) {
  const client = await connectWith(options);
  const locks = new Map<string, Lock>();
  return {
    submit: client.submit.bind(client),
    sign: client.sign.bind(client),
    send: client.send.bind(client),
    read: client.read.bind(client),
    get: client.get.bind(client),
    put: ([key, value]: [string, string], options: PutOptions = {}) => client.put(key, value, options),
    atomic: async (steps: Step[], options: AtomicOptions = {}) => {
      const { values, outcome } = await client.atomic(steps, options);
      return { values: values?.map((value) => value ?? null), op: new TextDecoder().decode(outcome.op) };
    },
    cas: ([key, old, value]: [string, string | undefined, string], options: { idempotencyKey?: string } = {}) =>
      client.cas(key, old, value, options),
    add: async ([key, amount]: [string, number], options: AddOptions = {}) =>
      String(await client.add(key, amount, options)),
    page: async (prefix: string, options: PageOptions = {}) => {
      const { keys, values, more } = await client.page(prefix, options);
      return { keys, values, more };
    },
    lock: async (key: string, options: LockOptions = {}) => {
      const lock = await client.lock(key, options);
      locks.set(lock.token, lock);
      return { fence: Number(lock.fence), token: lock.token };
    },
    release: async (token: string) => {
      try {
        await locks.get(token)?.release();
        return true;
      } catch (error) {
        if (error instanceof Error && error.name === "LockLostError") return false;
        throw error;
      }
    },
    delete: client.delete.bind(client),
    list: client.list.bind(client),
    receipt: client.receipt.bind(client),
    position: client.position.bind(client),
    events: (count: number, options: { from: string; topic?: string }) =>
      first<{ next: string; resume?: string; text?: string | undefined }>(count, client.events(options)),
    log: (count: number, options: { from: string }) =>
      first<{ next: string; resume?: string; number?: number }>(count, client.log(options)),
    mirror: (prefix: string, options: { from?: string; until?: number } = {}) =>
      untilSynced(options.until ?? 0, client.mirror(prefix, options)),
    keys: () => Promise.resolve(client.config.replicas.map((replica) => replica?.key)),
    verify: async (proof: string, { config }: { config: string }) => verifyReceipt(await loadConfig(config), proof),
    verifyAnswer: async (proof: string, { config }: { config: string }) =>
      verifyAnswer(await loadConfig(config), proof),
    close: () => Promise.resolve(client.close()),
    /** Ends the program in the middle of its calls. */
    crash: () => client.close(),
  };
}

/** Starts a program in a process of its own. Results reach the test as JSON, so they have no bytes. */
export function spawnProgram(language: string, options: ConnectOptions, release?: string): Program {
  const [interpreter, driver] =
    language === "node" ? [process.execPath, "build/test/support/driver.js"] : [PYTHON, "../python/tests/driver.py"];
  const child = spawn(interpreter, [driver, JSON.stringify(options)], {
    stdio: ["pipe", "pipe", "inherit"],
    env: { ...process.env, ...(release && { PYTHONPATH: join(release, "client/python/src") }) },
  });
  const calls: { resolve(result: never): void; reject(error: Error): void }[] = [];
  const exited = once(child, "close").then(() =>
    calls.forEach((call) => call.reject(new Error("the program has ended"))),
  );
  createInterface(child.stdout).on("line", (line) => {
    const [index, error, result] = JSON.parse(line) as [number, Error | null, never];
    if (error) calls[index]?.reject(Object.assign(new Error(error.message), error));
    else calls[index]?.resolve(result);
  });
  const method =
    (name: string) =>
    (argument?: unknown, options = {}) =>
      new Promise<never>((resolve, reject) => {
        child.stdin.write(`${JSON.stringify([calls.push({ resolve, reject }) - 1, name, argument, options])}\n`);
      });
  return {
    submit: method("submit"),
    sign: method("sign"),
    send: method("send"),
    read: method("read"),
    get: method("get"),
    put: method("put"),
    cas: method("cas"),
    atomic: method("atomic"),
    add: method("add"),
    page: method("page"),
    lock: method("lock"),
    release: method("release"),
    delete: method("delete"),
    list: method("list"),
    receipt: method("receipt"),
    position: method("position"),
    events: method("events"),
    log: method("log"),
    mirror: method("mirror"),
    keys: method("keys"),
    verify: method("verify"),
    verifyAnswer: method("verifyAnswer"),
    close() {
      child.stdin.end();
      return exited;
    },
    crash: () => void child.kill("SIGKILL"),
  };
}
