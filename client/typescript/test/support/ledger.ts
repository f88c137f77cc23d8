// A ledger in memory with several client ids, in which other processes write too.

import type { TestContext } from "node:test";

import { concat, fromBase64, toBase64, toBytes, toText, u32, u64, u8 } from "../../src/encoding.js";
import { RefusedError } from "../../src/errors.js";
import {
  ALL,
  answer,
  answering,
  BATCH,
  type Call,
  executed,
  groupExecuted,
  groupIn,
  receipt,
  type Respond,
} from "./fakes.js";
import { SteppedCluster } from "./steps.js";

/** The next number of every id that has been used before. */
export const START = 2 ** 50;
export const OTHER = { session: 7, op: "other" };
/** Every operation has this result, which lets a client take a lock. */
const RESULT = '{"status":"OK","values":[null,"1"]}';

export interface Advice {
  idle?: number[];
  busy?: number[];
  creatable?: number;
}

/**
 * The ids shop and shop/~1 to shop/~3 exist. Under a crowded id, another process takes every number first. An operation
 * that begins with "slow" is never answered.
 */
export class Ledger extends SteppedCluster {
  readonly next = new Map(["shop", "shop/~1", "shop/~2", "shop/~3"].map((client) => [client, START]));
  /** How many more numbers the other process will take under each id. */
  readonly crowded = new Map<string, number>();
  /** What each replica advises. */
  readonly advice: Advice[] = [];
  /** Each request that was sent, such as "read by shop". */
  readonly sent: string[] = [];
  readonly #entries = new Map<string, Map<number, typeof OTHER>>();

  constructor(t: TestContext) {
    super(t, "GROUP", (call) => this.order(call));
    this.stamina = Infinity;
    const began = Date.now();
    t.mock.method(Date, "now", () => began + this.now);
    t.mock.method(Math, "random", () => 0);
    this.advise({ idle: [2], busy: [0, 1, 3], creatable: 4 });

    this.lie("WRITE", this.order, ALL);
    this.lie("READ", answering(toBytes(RESULT)), ALL);
    this.lie("OUTCOME", (call) => this.#outcome(call), ALL);
    this.lie("RECEIPT", (call) => this.#receipt(call), ALL);
    for (const index of ALL) this.lie("PROGRESS", (call) => this.#progress(call, index), [index]);
  }

  advise(advice: Advice, at = ALL): void {
    for (const index of at) this.advice[index] = advice;
  }

  /** Only a search asks the last replica. */
  get searches(): number {
    return this.asked("PROGRESS").filter((index) => index === 3).length;
  }

  entries(client: string): Map<number, typeof OTHER> {
    const entries = this.#entries.get(client) ?? new Map<number, typeof OTHER>();
    this.#entries.set(client, entries);
    return entries;
  }

  /** Returns the ids that have executed an operation, once for each time. */
  executions(op: string): string[] {
    return [...this.#entries].flatMap(([client, all]) =>
      [...all.values()].filter((e) => e.op === op).map(() => client),
    );
  }

  /** Lets enough time pass for a write to lose several numbers. */
  async finish(): Promise<void> {
    for (let i = 0; i < 8; i++) await this.pass(100);
  }

  readonly order: Respond = (call) => {
    const response = call.group ? this.#orderGroup(call) : this.#orderSingle(call);
    return atob(call.group ?? call.op).includes("slow") ? new Promise(() => undefined) : response;
  };

  #execute(client: string, number: number, entry: typeof OTHER, kind = "write"): boolean {
    this.sent.push(`${kind} by ${client}`);
    const entries = this.entries(client);
    const crowd = this.crowded.get(client) ?? 0;
    if (!entries.has(number)) {
      entries.set(number, crowd > 0 ? OTHER : entry);
      this.crowded.set(client, crowd - 1);
    }
    this.next.set(client, Math.max(this.next.get(client) ?? 0, number + 1));
    return entries.get(number)?.session === entry.session;
  }

  #orderGroup(call: Call): object {
    const group = groupIn(call);
    const { client, session } = group;
    const listed = group.requests.filter(({ number, op }) =>
      this.#execute(client, number, { session, op: toText(op) }),
    );
    return groupExecuted(group, { listed, fixed: RESULT });
  }

  #orderSingle(call: Call): ReturnType<Respond> {
    const { client = "", number = 0, session = 0 } = call;
    const won = this.#execute(client, number, { session, op: atob(call.op) }, call.kind ? "read" : "write");
    return won ? executed(call, RESULT) : new RefusedError("ALREADY_EXISTS", "the number is used");
  }

  #outcome(call: Call): object {
    const query = Buffer.from(call.op, "base64");
    const entry = this.entries(toText(query.subarray(16))).get(Number(query.readBigUInt64BE()));
    if (!entry) return new RefusedError("NOT_FOUND", "the number is open");
    return { answer: answer(call, concat([u8(1), u32(entry.session), u32(0)])) };
  }

  #receipt({ op, number = 0 }: Call): object {
    const client = toText(fromBase64(op));
    const entry = this.entries(client).get(number);
    if (!entry) return new RefusedError("NOT_FOUND", "the number is open");
    return { receipt: receipt({ client, number, op: toBase64(Buffer.from(entry.op)) }, "OK") };
  }

  #progress(call: Call, index: number): object {
    const next = this.next.get(atob(call.op)) ?? 0;
    return { answer: answer(call, u64(next), [BATCH, BATCH]), service_ids: this.advice[index] };
  }
}
