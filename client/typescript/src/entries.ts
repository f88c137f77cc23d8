// Reads a program's entries directly, with the first two questions of a mirror (docs/internals/mirror.md).
//
// A quorum signs the current position, and the page is never older than that, so the read is linearizable.

import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { concat, equal, sized, u32, u8 } from "./encoding.js";
import { RefusedError } from "./errors.js";
import { parsePage, resume } from "./feed.js";
import type { Gate } from "./gate.js";
import { maxFaulty } from "./members.js";
import { parseEntries, type Put } from "./mirror.js";
import { pause, type Signal } from "./signal.js";
import { type Endpoint, nameOf } from "./transport.js";

const PAUSE = 100;
const Shape = { WITH_VALUES: 0, KEYS_ONLY: 1, ONLY_START: 2 } as const;

/** Selects the first entries with a prefix that follow a key. */
export interface Range {
  prefix: Uint8Array;
  after: Uint8Array;
  limit: number;
  values: boolean;
}

interface Query {
  prefix: Uint8Array;
  start: Uint8Array;
  limit: number;
  shape: number;
}

interface Found {
  entries: Put[];
  more: boolean;
}

/** Returns the smallest key that has a prefix and follows another key, or undefined if there is none. */
function firstKey(prefix: Uint8Array, after: Uint8Array): Uint8Array | undefined {
  const differs = prefix.findIndex((byte, i) => byte !== after[i]);
  if (differs < 0) return after.length > 0 ? concat([after, u8(0)]) : prefix;
  return (after[differs] ?? -1) < (prefix[differs] ?? 0) ? prefix : undefined;
}

/** The direct reads of one client. */
export class Entries {
  constructor(
    readonly cluster: Cluster,
    readonly gate: Gate,
  ) {}

  /** Whether the cluster runs a program, whose entries can be read in no other way. */
  get needed(): boolean {
    return this.cluster.config.stateMachine === "program";
  }

  async get(key: Uint8Array, signal: Signal): Promise<Uint8Array | undefined> {
    // A page without a limit also has the keys that follow this one.
    const { entries } = await this.#read({ prefix: key, start: key, limit: 1, shape: Shape.ONLY_START }, signal);
    return entries.find((entry) => equal(entry.keyBytes, key))?.valueBytes;
  }

  async page({ prefix, after, limit, values }: Range, signal: Signal): Promise<Found> {
    const start = firstKey(prefix, after);
    if (!start) {
      await this.get(prefix, signal); // No key follows, but the caller's right is checked all the same.
      return { entries: [], more: false };
    }

    // A program can store the empty key. A page must not end with that, or the next one would be the first again.
    const query = { prefix, start, limit, shape: values ? Shape.WITH_VALUES : Shape.KEYS_ONLY };
    const found = await this.#read(query, signal);
    return found.more && found.entries.at(-1)?.key === "" ? this.#read({ ...query, limit: limit + 1 }, signal) : found;
  }

  #read({ prefix, start, limit, shape }: Query, signal: Signal): Promise<Found> {
    return this.gate.enter(signal, async () => {
      for (;;) {
        const now = await this.#now(signal);
        const op = concat([sized(now), sized(prefix), sized(start)]);
        const page = await this.#state(op, concat([u32(limit), u8(shape)]), signal);
        if (page) return { entries: page.puts.slice(0, limit), more: !!page.next || page.puts.length > limit };

        // A seal between the two questions has dropped the position.
        await pause(PAUSE, signal);
      }
    });
  }

  #now(signal: Signal): Promise<string> {
    const attempt = async (endpoint: Endpoint, signal: AbortSignal) =>
      resume(parsePage(await this.#askAt(endpoint, Subject.POSITION, new Uint8Array(), signal)).next);
    return this.cluster.call(signal, attempt, { cost: 1, declines: true });
  }

  #state(op: Uint8Array, bounds: Uint8Array, signal: Signal) {
    const { cluster } = this;
    const refusers = new Set<string>();
    const attempt = async (endpoint: Endpoint, signal: AbortSignal) => {
      try {
        return parseEntries(await this.#askAt(endpoint, Subject.STATE, concat([op, bounds]), signal));
      } catch (error) {
        if (!(error instanceof RefusedError) || error.code !== "INVALID_ARGUMENT") throw error;

        // The previous release refuses the limit. One liar must not be able to make every get a large one.
        refusers.add(nameOf(endpoint));
        if (cluster.direct && refusers.size <= maxFaulty(cluster.members.voters)) throw error;
      }
      return parseEntries(await this.#askAt(endpoint, Subject.STATE, op, signal));
    };
    return cluster.call(signal, attempt, { declines: true });
  }

  async #askAt(endpoint: Endpoint, subject: number, op: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    await this.cluster.reconfirmAt(endpoint, signal);
    return (await this.cluster.askAt(endpoint, newQuestion(subject, op), signal)).result;
  }
}
