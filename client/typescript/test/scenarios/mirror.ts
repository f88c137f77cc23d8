import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { resolve } from "node:path";
import type { TestContext } from "node:test";

import { concat, fromBase64, toBase64, u32, u64, u8 } from "../../src/encoding.js";
import type { MirrorItem } from "../../src/mirror.js";
import { eventually, PYTHON, type TestCluster } from "../support/cluster.js";
import { forge } from "../support/forge.js";
import { LANGUAGES, opener, type Program, unique } from "../support/programs.js";
import { type Call, edit, honest, type Lie, LIES, Relay } from "../support/relay.js";
import type { Scenarios } from "../support/scenario.js";

/** Writes to kv, one key at a time, and remembers what a prefix held after each batch. */
class Truth {
  readonly prefix = `${unique()}/`;
  readonly #writes: { batch: number; key: string; value: string | undefined }[] = [];

  constructor(public writer: Program) {}

  get batch(): number {
    return this.#writes.at(-1)?.batch ?? 0;
  }

  /** Stores a value, or deletes the key. */
  async write(name: string, value?: string, prefix = this.prefix): Promise<void> {
    const key = prefix + name;
    const { batch } = await this.writer.submit(value ? `put ${key} ${value}` : `delete ${key}`);
    this.#writes.push({ batch, key, value });
  }

  /** Writes enough for three pages. */
  async fill(): Promise<void> {
    for (let i = 10; i < 22; i++) await this.write(`${i}`, `${i}`.repeat(50_000));
  }

  dropAfter(batch: number): void {
    while (this.batch > batch) this.#writes.pop();
  }

  after(batch: number): Map<string, string> {
    const state = new Map<string, string>();
    for (const { key, value } of this.#writes.filter((write) => write.batch <= batch)) {
      if (!key.startsWith(this.prefix)) continue;
      if (value) state.set(key, value);
      else state.delete(key);
    }
    return state;
  }
}

/** A caller's copy, which is compared with the truth at every mark. */
class Copy {
  readonly entries = new Map<string, string>();
  mark = "";

  constructor(readonly truth: Truth) {}

  /** Continues the copy up to the last write, and returns the reasons for its resets. */
  async update(program: Program): Promise<string[]> {
    const least = this.truth.batch;
    return this.apply(await program.mirror(this.truth.prefix, { from: this.mark }), least);
  }

  apply(items: MirrorItem[], least = 0): string[] {
    assert.equal(items.at(-1)?.type, "synced");
    for (const item of items) {
      if (item.type === "reset") this.entries.clear();
      if (item.type === "put") this.entries.set(item.key, item.value);
      if (item.type === "delete") this.entries.delete(item.key);
      if (item.type !== "synced") continue;

      assert.ok(item.batch >= least, `the mark of batch ${item.batch} is stale or repeated`);
      assert.deepEqual(this.entries, this.truth.after(item.batch), `batch ${item.batch}`);
      least = item.batch + 1;
      this.mark = item.mark;
    }
    return items.flatMap((item) => (item.type === "reset" ? [item.reason] : []));
  }
}

const STAMP = new Uint8Array(16).fill(1);
const emptyPage = (state: number, batch = 0) => concat([u8(state), u64(batch), u32(0), u32(0), STAMP]);
const isAbout = (call: Call, ...subjects: string[]) => subjects.some((name) => call.subject === `SUBJECT_${name}`);

/** Returns a lie that runs a function before each question with a subject, and is otherwise honest. */
function before(subject: string, action: (count: number) => Promise<unknown>): Lie {
  let count = 0;
  return async (call, forward) => {
    if (isAbout(call, subject)) await action(count++);
    return forward(call);
  };
}

/** These need kv. */
export const mirrors: Scenarios = {
  async "a mirror is exact at every mark, although keys change between its pages"(open, _cluster, t) {
    const truth = new Truth(await open());
    await truth.fill();
    await truth.writer.put([truth.prefix.slice(0, -1), "outside"]);

    // Each page meets another batch, in which keys on both sides of the cursor have changed.
    const relay = await Relay.start(t);
    let writing = Promise.resolve();
    const change = async (page: number) => {
      await truth.write(`0${page}`, "early");
      await truth.write(`${10 + page}`);
      await truth.write("99", `late ${page}`);
    };
    relay.otherwise = before("STATE", (page) => (writing = writing.then(() => change(page))));
    const program = await open({ urls: [relay.url] });
    const items = await program.mirror(truth.prefix);
    await writing;

    const copy = new Copy(truth);
    assert.deepEqual(copy.apply(items), ["new"]);
    assert.ok(relay.calls.filter((call) => isAbout(call, "STATE")).length > 1);

    // The changes then arrive as they happen, each with a mark of its own.
    relay.calls.length = 0;
    const until = truth.batch + 5;
    const live = program.mirror(truth.prefix, { from: copy.mark, until });
    await eventually(() => assert.ok(relay.calls.some((call) => isAbout(call, "CHANGES"))));
    for (let i = 0; truth.batch < until; i++) await truth.write("99", i % 2 ? undefined : "again");
    assert.deepEqual(copy.apply(await live), []);
  },

  async "a mark is continued in either language, but only for its own prefix"(open, cluster, t) {
    const program = await open();
    const truth = new Truth(program);
    const copy = new Copy(truth);
    assert.deepEqual(await copy.update(program), ["new"]);

    for (const language of LANGUAGES) {
      await truth.write(language, "1");
      await truth.write("node");
      assert.deepEqual(await copy.update(await opener(t, cluster, language)()), []);
    }
    copy.mark += "\n"; // It may have been read from a file.
    assert.deepEqual(await copy.update(program), []);

    const lines = await cluster.pbft("--key", "north.pem", "mirror", truth.prefix, "--from", copy.mark);
    assert.deepEqual(copy.apply(lines.split("\n").map((line) => JSON.parse(line) as MirrorItem)), []);
    assert.deepEqual(await copy.update(program), []);

    const [reset] = await program.mirror(`${truth.prefix}p`, { from: copy.mark });
    assert.deepEqual(reset, { type: "reset", reason: "other_prefix" });
    await assert.rejects(program.mirror("", { from: "12.3" }), { name: "ConfigError", message: /12\.3/ });
    await assert.rejects(program.mirror("x".repeat(1025)), { name: "ConfigError", message: /1024/ });
  },

  async "no lie of a relay alters a mirror, or makes it start afresh"(open, cluster, t) {
    const truth = new Truth(await open());
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const kept = new Copy(truth);
    await kept.update(program);

    const lies: Record<string, Lie> = {
      ...LIES,
      "the answer to another question": (call, forward) =>
        forward({ ...call, token: "", subject: "SUBJECT_POSITION", op: btoa("1.0") }),
      "a page without its end": edit(({ result = "" }) => ({ result: toBase64(fromBase64(result).slice(0, -1)) })),
      "one replica's empty page": forge(cluster, [0], emptyPage(0, 1e6)),
      "one replica's gap": forge(cluster, [0], emptyPage(1, 1e6)),
      "a minority's other history": forge(cluster, [0, 1], emptyPage(3)),
    };
    for (const [name, lie] of Object.entries(lies)) {
      const victims = new Set(["SUBJECT_POSITION", "SUBJECT_STATE", "SUBJECT_CHANGES"]);
      relay.otherwise = (call, ...rest) => (victims.delete(call.subject ?? "") ? lie : honest)(call, ...rest);
      await truth.write("key", name);
      assert.deepEqual(await new Copy(truth).update(program), ["new"], name);
      assert.deepEqual(await kept.update(program), [], name);
      assert.equal(victims.size, 0, name);
    }
  },

  async "a mirror starts afresh if the batch of its pages is dropped before it is exact"(open, cluster, t) {
    const truth = new Truth(await open());
    const relay = await Relay.start(t);
    const write = before("STATE", (page) => (page === 0 ? truth.write("key", "1") : Promise.resolve()));

    // This is what the replicas say after such a seal: they have no new changes, and do not know the page's batch.
    const answers = new Map([
      ["SUBJECT_CHANGES", forge(cluster, [0, 1, 2], emptyPage(2))],
      ["SUBJECT_POSITION", forge(cluster, [0, 1, 2], emptyPage(3))],
    ]);
    relay.otherwise = (call, ...rest) => {
      const answer = call.op ? answers.get(call.subject ?? "") : undefined;
      if (answer) answers.delete(call.subject ?? "");
      return (answer ?? write)(call, ...rest);
    };
    assert.deepEqual(await new Copy(truth).update(await open({ urls: [relay.url] })), ["new", "other_history"]);
  },

  async "a feed begins now, and is continued from an item's resume"(open, _cluster, t) {
    const writer = await open();
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    await writer.put([unique(), "earlier"]);

    const following = program.log(1, { from: "now" });
    await eventually(() => assert.ok(relay.calls.some((call) => isAbout(call, "LOG"))));
    const first = await writer.put([unique(), "1"]);
    const second = await writer.put([unique(), "2"]);
    const [entry] = await following;
    assert.equal(entry?.number, first.number);
    assert.equal(entry.next, entry.resume);
    assert.match(entry.resume ?? "", /^\d+\.1@[0-9a-f]{32}$/);

    for (const from of [entry.next, `${first.batch}.1`]) {
      assert.equal((await program.log(1, { from }))[0]?.number, second.number);
    }
  },

  async "a mirror that the application cannot serve fails with the replicas' reason"(open, _cluster, t) {
    const relay = await Relay.start(t);
    const refusal = { code: "FAILED_PRECONDITION", message: "there is no index" };
    relay.otherwise = async (call, forward) => (isAbout(call, "STATE") ? refusal : forward(call));
    await assert.rejects((await open({ urls: [relay.url] })).mirror(""), { code: refusal.code, message: /no index/ });
  },

  async "a mirror of kv needs a right to read, and shows nothing from before its grant"(open, cluster) {
    const truth = new Truth(await open());
    const copy = new Copy(truth);
    await copy.update(truth.writer);
    await truth.write("key", "secret");
    await truth.write("key", "public");

    const openWith = async (rights: string) => {
      const name = unique().replace("/", "-");
      await cluster.pbft("grant", name, "--key-file", `${name}.pem`, "--rights", rights);
      return open({ key: cluster.path(`${name}.pem`), clientId: name });
    };
    const auditor = await openWith("history,events");
    await assert.rejects(auditor.mirror(""), { name: "RefusedError", code: "PERMISSION_DENIED", message: /query/ });

    const reader = await openWith("query");
    assert.deepEqual(await copy.update(reader), ["trimmed"]);
    await truth.write("key", "later");
    assert.deepEqual(await copy.update(reader), []);
  },

  async "a quiet mirror asks about once a second, and reaches a write that changed nothing"(open, _cluster, t) {
    const truth = new Truth(await open());
    const relay = await Relay.start(t);
    const program = await open({ urls: [relay.url] });
    const questions = () => relay.calls.filter((call) => isAbout(call, "CHANGES")).length;
    await truth.write("key", "1");

    const began = performance.now();
    const until = truth.batch + 30;
    const live = program.mirror(truth.prefix, { until });
    await eventually(() => assert.ok(questions() > 0));
    while (truth.batch < until) await truth.write("key", "1", `${unique()}/`);
    assert.deepEqual(new Copy(truth).apply(await live), ["new"]);
    assert.ok(questions() <= 3 + (performance.now() - began) / 1000, `${questions()} questions`);
  },

  async "a mirror reaches the last batch although the replicas do not hold its questions"(open, _cluster, t) {
    const truth = new Truth(await open());
    await truth.write("key", "1");

    // The replicas answer after every batch if the caller says that it is waiting.
    const relay = await Relay.start(t);
    relay.otherwise = async (call, forward) =>
      forward(isAbout(call, "CHANGES") ? { ...call, token: "", number: Number.MAX_SAFE_INTEGER } : call);
    const until = truth.batch + 3;
    const live = (await open({ urls: [relay.url] })).mirror(truth.prefix, { until });
    await eventually(() => assert.ok(relay.calls.some((call) => isAbout(call, "CHANGES"))));
    while (truth.batch < until) await truth.write("key", "1", `${unique()}/`);
    assert.deepEqual(new Copy(truth).apply(await live), ["new"]);
  },
};

export async function asyncioMirror(cluster: TestCluster): Promise<void> {
  await cluster.run(PYTHON, resolve("../python/tests/mirroring.py"), "pbft.yaml", "north.pem");
}

/** This needs kv with very little history. */
export async function trimmedMirrors(t: TestContext, cluster: TestCluster): Promise<void> {
  const programs = await Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)()));
  const truth = new Truth(await opener(t, cluster, "node")());
  const copies = programs.map((program) => ({ program, copy: new Copy(truth) }));
  await truth.write("gone", "1");
  for (const { program, copy } of copies) await copy.update(program);
  await truth.write("gone");
  await truth.write("new", "2");

  // Only a gap has no request number.
  while ((await truth.writer.log(1, { from: `${truth.batch}.0` }))[0]?.number) {
    for (let i = 0; i < 8; i++) await truth.writer.put(["filler", randomBytes(200_000).toString("hex")]);
  }
  for (const { program, copy } of copies) assert.deepEqual(await copy.update(program), ["trimmed"]);
}

export async function lossySeal(t: TestContext, cluster: TestCluster): Promise<void> {
  const programs = await Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)()));
  const truth = new Truth(await opener(t, cluster, "node")());
  const copies = programs.map((program) => ({ program, copy: new Copy(truth) }));
  await truth.write("kept", "1");
  const kept = truth.batch;

  let from = "";
  await cluster.sealAndLose(async () => {
    // The seal adds null batches up to a checkpoint, so it must lose more than that for the numbers to go back.
    for (let i = 0; i < 40; i++) await truth.write("dropped", `${i}`);
    for (const { program, copy } of copies) await copy.update(program);
    const [dropped] = await truth.writer.log(1, { from: `${truth.batch}.0` });
    from = dropped?.resume ?? assert.fail("the entry has no resume");
  });

  const lost = truth.batch;
  for (const program of programs) {
    const position = parseInt(await program.position());
    const { batch } = await program.submit("put north/keyed 1", { idempotencyKey: unique() });
    assert.ok(position <= batch && batch < lost, `position ${position}, batch ${batch}, and ${lost} before the seal`);
  }

  truth.dropAfter(kept);
  await truth.write("new", "3");
  for (const { program, copy } of copies) {
    await assert.rejects(program.log(1, { from }), { name: "OtherHistoryError" });
    assert.deepEqual(await copy.update(program), ["other_history"]);
  }
}

export async function restore(t: TestContext, cluster: TestCluster): Promise<void> {
  const writer = await opener(t, cluster, "node")();
  const truth = new Truth(writer);
  await truth.write("kept", "1");
  const kept = truth.batch;
  await cluster.pbft("backup", "state.pbft");

  await truth.write("dropped", "2");
  const copies = LANGUAGES.map(() => new Copy(truth));
  for (const copy of copies) await copy.update(writer);
  const [dropped] = await writer.log(1, { from: `${truth.batch}.0` });
  const from = dropped?.next ?? assert.fail("there is no entry");
  const positions = [from, from.replace(/@.*/, ""), await writer.position()];

  await writer.close();
  await cluster.restore("state.pbft");
  const reopen = (language: string) => opener(t, cluster, language)({ config: cluster.path("restored/pbft.yaml") });
  truth.dropAfter(kept);
  truth.writer = await reopen("node");
  await truth.write("new", "3");

  const beyondTheHead = from.replace(/^\d+/, "1000000");
  for (const [i, language] of LANGUAGES.entries()) {
    const program = await reopen(language);
    const error = { name: "OtherHistoryError", message: /another history/ };
    await Promise.all([...positions, beyondTheHead].map((from) => assert.rejects(program.log(1, { from }), error)));
    await assert.rejects(program.events(1, { from }), error);
    assert.deepEqual(await copies[i]?.update(program), ["other_cluster"]);

    const now = await program.position();
    const { number } = await program.put([unique(), "4"]);
    assert.equal((await program.log(1, { from: now }))[0]?.number, number);
    assert.ok((await program.log(1, { from: `${kept}.0` }))[0]?.number);
  }
}
