// A cluster in memory whose keys a test holds, so that it can sign anything. A letter names a replica's key.

import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import type { TestContext } from "node:test";

import { newQuestion, Subject, SUBJECTS } from "../../src/answer.js";
import { Client } from "../../src/client.js";
import { Cluster } from "../../src/cluster.js";
import type { Config } from "../../src/config.js";
import { rawKey, tagged } from "../../src/crypto.js";
import {
  concat,
  fromBase64,
  Reader,
  sized,
  toBase64,
  toBytes,
  toHex,
  toText,
  u32,
  u64,
  u8,
} from "../../src/encoding.js";
import { RefusedError } from "../../src/errors.js";
import { PageState } from "../../src/feed.js";
import { Message } from "../../src/message.js";
import { native } from "../../src/native.js";
import type { ClientOptions } from "../../src/options.js";
import { platform } from "../../src/platform.js";
import { Ranking } from "../../src/ranking.js";
import { signedSession } from "../../src/request.js";
import type { Endpoint, Transport } from "../../src/transport.js";
import { Writer } from "../../src/writer.js";

Object.assign(platform, native);

export const ID = new Uint8Array(32);
export const FOUNDERS = "abcd";
/** The client id has closed all numbers below this, which is far ahead of the clock. */
export const NEXT = 2 ** 52;
/** The last batch that has been executed. */
export const BATCH = 9;
export const ALL = [0, 1, 2, 3];

/** The fields of a question or of a request. */
export interface Call {
  op: string;
  subject?: string;
  nonce?: string;
  client?: string;
  number?: number;
  session?: number;
  since?: number;
  idempotency_key?: string;
  group?: string;
  kind?: string;
}

/** Returns a response. An error stands for a refusal. */
export type Respond = (call: Call) => object | Promise<object>;

const secrets = new Map<string, KeyObject>();

function secretOf(name: string): KeyObject {
  const key = Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), Buffer.alloc(32, name)]);
  const secret = secrets.get(name) ?? createPrivateKey({ key, format: "der", type: "pkcs8" });
  secrets.set(name, secret);
  return secret;
}

export const keyOf = (name: string) =>
  createPublicKey(secretOf(name)).export({ format: "der", type: "spki" }).toString("base64");
export const signAs = (name: string, data: Uint8Array) => new Uint8Array(sign(null, data, secretOf(name)));
export const digest = (tag: string, ...fields: Uint8Array[]) =>
  createHash("sha256")
    .update(tagged(tag, ID, ...fields))
    .digest();

export const KEY = { publicKey: keyOf("z"), sign: (data: Uint8Array) => Promise.resolve(signAs("z", data)) };
export const endpoint = (index: number): Endpoint => ({ url: `https://127.0.0.1:${index + 1}` });
export const parse = (response: object) => Message.parse(JSON.stringify(response));

export function configOf(keys: string): Config {
  const replicas = [...keys].map((name, i) => ({ key: keyOf(name), host: "127.0.0.1", port: i + 1, votes: true }));
  return { clusterId: toHex(ID), epoch: 0, clientWindow: 1024, rulesVersion: 8, replicas };
}

/** Returns an answer with one signature for each of the given batches. */
export function answer(call: Call, result: Uint8Array, batches = [BATCH, BATCH, BATCH], keys = FOUNDERS, epoch = 0) {
  const voters = digest("voters", ...[...keys].flatMap((name, i) => [u32(i), rawKey(keyOf(name))]));
  const head = [u64(epoch), u32(keys.length), voters, u8(SUBJECTS.indexOf(call.subject ?? ""))];
  const digests = [digest("value", fromBase64(call.op)), digest("value", result)];
  const statement = tagged("answer", ID, ...head, fromBase64(call.nonce ?? ""), sized(""), ...digests);
  const signatures = batches.map((n, replica) => {
    return { replica, n, signature: toBase64(signAs(keys.charAt(replica), concat([statement, u64(n), u64(0)]))) };
  });
  const signers = { epoch, voters: keys.length, voters_digest: toBase64(voters), signatures };
  return { ...call, ...signers, cluster_id: toBase64(ID), result: toBase64(result) };
}

export function answering(result: Uint8Array, batches?: number[]): Respond {
  return (call) => ({ answer: answer(call, result, batches) });
}

export function receipt(call: Call, result: string | Uint8Array, signers = 2) {
  const { client = "", number = 0, op } = call;
  const kind = call.kind === "REQUEST_KIND_READ" ? 2 : 1;
  const request = [sized(client), u64(number), u64(BATCH), digest("request", u8(kind), fromBase64(op))];
  const statement = tagged("reply", ID, u64(0), ...request, u8(1), digest("value", toBytes(result)));
  const signatures = ALL.slice(0, signers).map((replica) => {
    return { replica, signature: toBase64(signAs(FOUNDERS.charAt(replica), statement)) };
  });
  return { ...call, cluster_id: toBase64(ID), kind, n: BATCH, result: toBase64(toBytes(result)), signatures };
}

/** Returns the response to a write that has been executed. */
export async function executed(call: Call, result: string | Uint8Array = "true", signers = 2, inGroup = false) {
  const { client = "", number = 0, session = 0 } = call;
  const op = toBase64(concat([u64(number), u64(0), toBytes(client)]));
  const question = { subject: "SUBJECT_OUTCOME", op, nonce: toBase64(new Uint8Array(16)) };
  const { bytes } = await signedSession(ID, { client, number, session }, fromBase64(call.op));
  if (inGroup) bytes.fill(0, 4);
  return { receipt: receipt(call, result, signers), outcome: answer(question, concat([u8(1), bytes]), [BATCH, BATCH]) };
}

export function groupIn({ group = "" }: Call) {
  const reader = new Reader(fromBase64(group));
  const client = toText(reader.sized());
  const session = reader.uint(4);
  reader.take(4);
  const requests = reader.list(256, () => {
    const request = { number: reader.uint(8), kind: reader.uint(1), op: reader.sized() };
    reader.take(8 + 4);
    return request;
  });
  reader.end();
  return { client, session, requests };
}

/** Returns the response to a group that has executed some requests, whose results are fixed or their operations. */
export function groupExecuted(
  { client, session, requests }: ReturnType<typeof groupIn>,
  { listed = requests, signers = 2, subject = "SUBJECT_GROUP", epoch = 0, mark = "", fixed = "" } = {},
) {
  const op = toBase64(concat([u32(session), u32(0), sized(client), ...requests.map(({ number }) => u64(number))]));
  const results: string[] = [];
  const entries = listed.flatMap(({ number, kind, op }) => {
    const result = fixed ? toBytes(fixed) : concat([toBytes(mark), op.subarray(kind === 5 ? 40 : 0)]);
    results.push(toBase64(result));
    return [u64(number), digest("request", u8(kind), op), digest("value", result)];
  });

  const question = { subject, op, nonce: toBase64(new Uint8Array(16)) };
  const batches = Array<number>(signers).fill(BATCH);
  return { answer: answer(question, concat([u64(BATCH + 1), ...entries]), batches, FOUNDERS, epoch), results };
}

/** Returns a stamped page without entries, which ends before the given batch. */
export function page(state: number, following: number): Uint8Array {
  return concat([u8(state), u64(following), u32(0), u32(0), new Uint8Array(16)]);
}

/** Returns the proof of an epoch that changes the keys, and a setting of the given size. */
export function proof(
  number: number,
  { before = FOUNDERS, after = FOUNDERS, signers = "", padding = 0, rules = 0 } = {},
) {
  const epoch = (number: number, keys: string) => {
    const nodes = configOf(keys).replicas.flatMap((replica, i) =>
      (["key", "host", "port"] as const).map((name) => [`nodes[${i}].${name}`, `${replica?.[name]}`]),
    );
    const settings = [["replicas", "4"], ["note", `${number}`.padEnd(padding)], ...nodes];
    if (rules) settings.push(["rules_version", `${rules}`]);
    const encoded = concat([u32(settings.length), ...settings.flat().map(sized)]);
    const incarnations = ALL.flatMap(() => [u32(1), new Uint8Array(16)]);
    return concat([u64(number), u64(number), new Uint8Array(32), u32(4 + 2 ** 31), ...incarnations, sized(encoded)]);
  };

  const epochs = [epoch(number - 1, before), epoch(number, after)];
  const state = concat([u64(number - 1), u64(number), new Uint8Array(112), ...epochs.map((e) => digest("config", e))]);
  const votes = [...(signers || before.slice(0, 3))].map((name, i) => {
    const signer = [u8(0), u8(1), u64(number - 1), u8(0), u8(i), u32(1)];
    const vote = concat([...signer, u64(number), digest("ckpt", state), u64(number)]);
    return concat([vote, signAs(name, tagged("ckpt", ID, vote))]);
  });
  return concat([u8(1), ...epochs, state, u32(votes.length), ...votes]);
}

export const chain = (proofs: Uint8Array[]) =>
  Buffer.concat([u32(proofs.length), ...proofs.map(sized)]).toString("base64");

const subjectOf = ({ group, subject = group ? "GROUP" : "WRITE" }: Call) => subject.replace("SUBJECT_", "");

export function honest(call: Call): ReturnType<Respond> {
  const subject = subjectOf(call);
  if (subject === "GROUP") return groupExecuted(groupIn(call));
  if (subject === "WRITE") return (call.number ?? 0) < NEXT ? new RefusedError("OUT_OF_RANGE", "no") : executed(call);

  if (subject === "OUTCOME" && Buffer.from(call.op, "base64").readBigUInt64BE() >= NEXT) {
    return new RefusedError("NOT_FOUND", "the number is open");
  }
  if (subject === "POSITION") return { answer: answer(call, page(PageState.IDLE, BATCH + 1)) };

  const results = { NUMBERS: new Uint8Array(16), PROGRESS: u64(NEXT), OUTCOME: u8(0), READ: toBytes("true") };
  return { answer: answer(call, new Map(Object.entries(results)).get(subject) ?? new Uint8Array()) };
}

/** Connects clients to four endpoints, which rank in the order of their indexes and are never found to be slow. */
export class FakeCluster {
  readonly calls: [index: number, subject: string][] = [];
  /** The value of performance.now, which only the test advances. */
  now = 1;
  /** A liar gives up after this many calls, so a client that keeps asking it fails an assertion instead of hanging. */
  stamina = 10;
  readonly #lies = new Map<string, Respond>();
  readonly transport: Transport = {
    post: (to, _path, body) => this.#post(to, JSON.parse(body) as Call),
    close: () => undefined,
  };
  /** Lets the endpoints rank as they really would. */
  readonly rank: () => void;

  constructor(readonly t: TestContext) {
    t.mock.method(performance, "now", () => this.now);
    const { mock: order } = t.mock.method(Ranking.prototype, "order", (endpoints: Endpoint[]) => endpoints);
    this.rank = () => order.restore();
  }

  connect({ relays = 0, keys = FOUNDERS } = {}): Cluster {
    const urls = relays > 0 && { urls: ALL.slice(0, relays).map((i) => endpoint(i).url) };
    const cluster = new Cluster({ config: configOf(keys), key: KEY, ...urls }, "shop", this.transport);
    this.t.after(() => cluster.close());
    return cluster;
  }

  /** Returns a client of the application kv, under the latest rules. */
  client(options: Partial<ClientOptions> = {}, file: Partial<Config> = {}): Client {
    const config = { ...configOf(FOUNDERS), stateMachine: "kv", rulesVersion: 9, ...file };
    const client = new Client({ config, key: KEY, clientId: "shop", timeout: Infinity, ...options }, this.transport);
    this.t.after(() => client.close());
    return client;
  }

  writer(relays = 0): Writer {
    return new Writer(this.connect({ relays }), KEY, "shop");
  }

  /** Asks one endpoint for a read. */
  read(cluster: Cluster, index = 0, signal = this.t.signal) {
    return cluster.askAt(endpoint(index), newQuestion(Subject.READ, "op"), signal);
  }

  /** Has some endpoints respond to a subject with what a function returns. */
  lie(subject: string, respond: Respond, at = [0]): void {
    for (const index of at) this.#lies.set(`${index} ${subject}`, respond);
  }

  /** Returns the endpoints that have been called about a subject, in order. */
  asked(subject: string): number[] {
    return this.calls.filter(([, other]) => other === subject).map(([index]) => index);
  }

  async #post({ url }: Endpoint, call: Call): Promise<Message> {
    const index = Number(url.at(-1)) - 1;
    const subject = subjectOf(call);
    this.calls.push([index, subject]);

    const lie = this.asked(subject).length < this.stamina ? this.#lies.get(`${index} ${subject}`) : undefined;
    const response = await (lie ?? honest)(call);
    if (response instanceof Error) throw response;
    return parse(response);
  }
}
