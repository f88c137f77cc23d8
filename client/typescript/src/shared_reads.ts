// Lets concurrent gets of the kv application share one question, and so one signed answer (docs/internals/client.md).

import { newQuestion, Subject } from "./answer.js";
import { type Cluster, PATIENCE } from "./cluster.js";
import { toBytes } from "./encoding.js";
import { ApplicationError, ConfigError, isRefusal, RefusedError } from "./errors.js";
import { Gate, MAX_IN_FLIGHT } from "./gate.js";
import { Gatherer, type Trip } from "./gatherer.js";
import { type Data, decodeData, encodeData, hasOldRules, jsonResult } from "./kv.js";
import type { Answer } from "./results.js";
import type { Signal } from "./signal.js";
import type { Endpoint } from "./transport.js";

/** The store has atomic operations from this version of the rules onwards. */
const ATOMIC_SINCE = 8;
const MAX_KEYS = 100;
/** A longer question would have to be ordered. */
const MAX_QUESTION = 4096;

const questionOf = (steps: string[]) => `{"op":"atomic","steps":[${steps.join(",")}]}`;

/** A get joins only a question that has not been sent, so its answer reflects every write that preceded the get. */
export class SharedReads {
  /** Before this epoch, a quorum has shown that the cluster lacks atomic operations, whatever its file says. */
  #usableFrom = 0;
  /** Gets that go singly have another gate, so they cannot crowd out later questions. */
  readonly #questions = new Gate(() => MAX_IN_FLIGHT);
  readonly #gatherer = new Gatherer<string, Data | null>(
    { calls: MAX_KEYS, bytes: MAX_QUESTION - questionOf([]).length },
    (steps, trip) => this.#read(steps, trip),
  );

  constructor(readonly cluster: Cluster) {}

  get usable(): boolean {
    const { config, members } = this.cluster;
    const hasAtomic = (config.rulesVersion ?? 0) >= ATOMIC_SINCE && members.epoch >= this.#usableFrom;
    return config.stateMachine === "kv" && hasAtomic;
  }

  /** Returns the value of a valid key, null if it is absent, or undefined if that needs a read that may be ordered. */
  async get(key: Uint8Array, signal: Signal): Promise<Uint8Array | null | undefined> {
    const step = `{"key":${JSON.stringify(encodeData(key))},"op":"get"}`;
    const found = await this.#gatherer.join(step, toBytes(step).length + ",".length, signal);
    return found === undefined || found === null ? found : decodeData(found);
  }

  async #read(steps: string[], trip: Trip): Promise<(Data | null | undefined)[]> {
    const distinct = [...new Set(steps)]; // A large value then counts once towards the limit of a result.
    const answer = await this.#ask(toBytes(questionOf(distinct)), trip);
    const values = answer && this.#valuesIn(answer);
    if (values?.length !== distinct.length) return [];

    const byStep = new Map(distinct.map((step, i) => [step, values[i]]));
    return steps.map((step) => byStep.get(step));
  }

  /** Returns the answer, unless the question is refused. It is never ordered, since only one key may need that. */
  async #ask(op: Uint8Array, trip: Trip): Promise<Answer | undefined> {
    const { cluster } = this;
    let grace: ReturnType<typeof setTimeout> | undefined;
    const attempt = (to: Endpoint, signal: AbortSignal) =>
      cluster.askAt(to, newQuestion(Subject.READ, op), signal).catch((error: unknown) => {
        // The other relays may be down, and the one that has declined may well answer the gets singly.
        if (isRefusal(error, "FAILED_PRECONDITION")) grace ??= setTimeout(() => trip.abort(), PATIENCE);
        throw error;
      });

    try {
      return await this.#questions.enter(trip, () => cluster.call(trip, attempt, { cost: 1, declines: true, trip }));
    } catch (error) {
      if (error instanceof RefusedError || trip.aborted) return undefined;
      throw error;
    } finally {
      clearTimeout(grace);
    }
  }

  /** Returns the values in an answer, unless it is an error, as it is if they are too large together. */
  #valuesIn(answer: Answer): (Data | null)[] | undefined {
    try {
      return jsonResult(answer).values;
    } catch (error) {
      if (!(error instanceof ApplicationError || error instanceof ConfigError)) throw error;
      if (hasOldRules(answer)) this.#usableFrom = answer.epoch + 1;
      return undefined;
    }
  }
}
