// Finds out what has become of a request.

import { newQuestion, Subject } from "./answer.js";
import { type Cluster, FINAL } from "./cluster.js";
import { concat, equal, fromBase64, toBytes, u32, u64, u8 } from "./encoding.js";
import { isRefusal, RefusedError } from "./errors.js";
import type { Plan } from "./failover.js";
import { type Key, READ } from "./key.js";
import type { Message } from "./message.js";
import { hasOtherSigner, type Session, signedSession, signRequest } from "./request.js";
import type { Receipt, SignedRequest } from "./results.js";
import type { Signal } from "./signal.js";
import { type Endpoint, KeysFullError } from "./transport.js";
import type { Turns } from "./turns.js";

/** A write takes about as long as this many probes. */
export const WRITE_COST = 3;
const [NEVER, EXECUTED] = [u8(0), u8(1)];
/** An endpoint that says so is not asked further questions. */
const BUSY = ["RESOURCE_EXHAUSTED", "UNAVAILABLE"];
/** When a question about a number fails with these codes, the reason for refusing the request is the better error. */
const NO_NEWS = FINAL.filter((code) => code !== "OUT_OF_RANGE");

/** The proven reason why a request has not been executed, and never will be. */
export type Loss = "taken" | "closed";

interface Circumstances {
  /** Whether the replicas are known to sign outcomes, which needs version 4 of the rules. */
  strict: boolean;
  /** Whether, without an outcome, the receipt for a closed number may well be another process's. */
  contested: boolean;
  /** The kind with which the request was signed. */
  kind: number;
  /** Whether the request has been sent as part of a group, so that its number may be used by itself. */
  grouped?: boolean;
}

/** Reports whether an error claims that a request's number is closed or used. */
export function isLostNumber(error: unknown): error is RefusedError {
  return isRefusal(error, "OUT_OF_RANGE") || isRefusal(error, "ALREADY_EXISTS");
}

/**
 * Sends one request until its outcome is proven. A receipt does not name the session, so it may be for another
 * process's identical operation. The signed outcome of the number tells the two apart.
 */
export class Delivery {
  /** The id's next number, according to the endpoint. */
  hint = 0;
  /** Whether the execution is proven, which is possible even if no receipt is to be had. */
  executed = false;
  /** What an endpoint has said about a lack of room for the request's idempotency key. */
  noRoom = "";
  readonly #op: Uint8Array;
  /** It is set by `run`, because a constructor cannot wait for a digest. */
  #session!: Session;

  constructor(
    readonly cluster: Cluster,
    readonly key: Key,
    public request: SignedRequest,
    readonly known: Circumstances,
  ) {
    this.#op = fromBase64(request.op);
  }

  /** Replaces the signature of another key with ours. */
  async signAgain(): Promise<void> {
    if (await this.#hasOtherSigner()) {
      this.request = await signRequest(this.key, this.cluster.members.cluster, this.request, this.#op);
    }
  }

  /** Returns the request's receipt, or how it has lost its number. After an error, its outcome is unknown. */
  async run(signal: Signal, turns?: Turns): Promise<Receipt | Loss> {
    this.#session = await signedSession(this.cluster.members.cluster, this.request, this.#op);
    try {
      return await fullestReceipt(this.cluster, signal, (to, signal) => this.#attempt(to, signal), WRITE_COST, turns);
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      if (this.#showsNumberTaken(error)) return "taken";
      throw await this.#withAdvice(error);
    }
  }

  /**
   * Reports whether to believe a refusal which says that another request has the number. Refusals are not signed. A
   * direct client gets one only from a quorum, over connections that are pinned to its keys, but relays could all
   * invent it.
   */
  #showsNumberTaken(refusal: RefusedError): boolean {
    // If the rules are older than our file says, correct replicas take our own group for another's request.
    const mayBeOurs = this.known.grouped || this.executed;
    return refusal.code === "ALREADY_EXISTS" && this.cluster.direct && !mayBeOurs;
  }

  /** Says what to do if a stored request may have been refused because its key has been replaced since. */
  async #withAdvice(refusal: RefusedError): Promise<RefusedError> {
    const isDenied = ["UNAUTHENTICATED", "PERMISSION_DENIED"].includes(refusal.code);
    if (!isDenied || !(await this.#hasOtherSigner())) return refusal;

    const advice = "another key has signed it; if that key was yours, send it with { signAgain: true }";
    return new RefusedError(refusal.code, `${advice}; ${refusal.message}`);
  }

  async #attempt(endpoint: Endpoint, signal: AbortSignal): Promise<Receipt | Loss> {
    const kind = this.known.kind === READ ? { kind: "REQUEST_KIND_READ" } : {};
    // Without a key, since is not signed, and only the question about the outcome needs it.
    const since = this.request.idempotency_key ? this.request.since : undefined;
    const body = { ...this.request, ...kind, since, prove: true };
    let response;
    try {
      response = await this.cluster.post(endpoint, "/v1/submit", body, signal);
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      return this.#investigate(endpoint, error, signal);
    }

    const own = response.string("client") === this.request.client && response.uint("number") === this.request.number;
    if (response.flag("repeated") && !(own && response.has("receipt"))) {
      const refusal = new RefusedError("ALREADY_EXISTS", "the request is said to be a repeat");
      return this.#investigate(endpoint, refusal, signal);
    }

    const receipt = await this.cluster.receiptIn(response, this.request, signal);
    this.hint = response.uint("next");
    if (this.#session.unique && (this.known.strict || response.has("outcome"))) {
      const loss = await this.#loss(endpoint, signal, response);
      if (loss) return loss;
    }
    return this.#hasOurOp(receipt) ? receipt : "taken";
  }

  /** Looks behind a refusal. Whatever its reason, an earlier attempt may have been executed. */
  async #investigate(endpoint: Endpoint, refusal: RefusedError, signal: AbortSignal): Promise<Receipt | Loss> {
    if (refusal instanceof KeysFullError) this.noRoom = refusal.message;
    else if (BUSY.includes(refusal.code)) throw refusal;

    try {
      return await this.#settle(endpoint, refusal, signal);
    } catch (error) {
      throw NO_NEWS.some((code) => isRefusal(error, code)) ? refusal : error;
    }
  }

  async #settle(endpoint: Endpoint, refusal: RefusedError, signal: AbortSignal): Promise<Receipt | Loss> {
    const { unique } = this.#session;
    let ambiguous = false;
    try {
      const loss = await this.#loss(endpoint, signal);
      if (loss) return loss;
    } catch (error) {
      // Replicas that sign no outcomes leave only the receipt to go by.
      if (!isRefusal(error, "INVALID_ARGUMENT") || (this.known.strict && unique)) throw error;
      ambiguous = unique && (this.known.contested || refusal.code === "ALREADY_EXISTS");
    }

    const receipt = await this.cluster.receiptAt(endpoint, this.request, signal);
    if (!this.#hasOurOp(receipt)) return "taken";
    if (ambiguous) throw refusal;
    return receipt;
  }

  /** Returns the loss that the number's outcome proves. If there is none, the operation in the receipt decides. */
  async #loss(endpoint: Endpoint, signal: AbortSignal, response?: Message): Promise<Loss | undefined> {
    const { bytes, unique } = this.#session;
    const outcome = await this.#outcome(endpoint, signal, response);
    if (equal(outcome, NEVER)) return "closed";
    if (equal(outcome, concat([EXECUTED, bytes]))) this.executed = true;

    // Only the first half of a session is the caller's. The other changes with the cluster id, in a restore.
    const ours = concat([EXECUTED, bytes.subarray(0, 4)]);
    if (unique && equal(outcome, concat([ours, u32(0)]))) this.executed = true; // A group signs that half as zeros.
    return unique && !equal(outcome.subarray(0, ours.length), ours) ? "taken" : undefined;
  }

  /** Returns the verified outcome of the number. It asks for it, unless the response has it. */
  async #outcome(endpoint: Endpoint, signal: AbortSignal, response?: Message): Promise<Uint8Array> {
    const { cluster, request } = this;
    const op = (since: number) => concat([u64(request.number), u64(since), toBytes(request.client)]);
    if (response?.has("outcome")) {
      const implied = { subject: Subject.OUTCOME, op: op(0), number: 0, nonce: new Uint8Array(16) };
      return (await cluster.answerIn(response, implied, "outcome", signal)).result;
    }

    const since = this.#session.unique ? (request.since ?? 0) : 0;
    return (await cluster.askAt(endpoint, newQuestion(Subject.OUTCOME, op(since)), signal)).result;
  }

  #hasOurOp(receipt: Receipt): boolean {
    return receipt.kind === this.known.kind && equal(receipt.op, this.#op);
  }

  #hasOtherSigner(): Promise<boolean> {
    return hasOtherSigner(this.key, this.cluster.members.cluster, this.request);
  }
}

/** Anybody can replace the result in a receipt with its digest, so such a receipt is returned only as a last resort. */
export async function fullestReceipt<T extends Receipt | Loss>(
  cluster: Cluster,
  signal: Signal,
  attempt: Plan<T>["attempt"],
  cost = 0,
  turns?: Turns,
): Promise<T> {
  let lastResort: T | undefined;
  const insist = async (endpoint: Endpoint, signal: AbortSignal) => {
    await cluster.reconfirmAt(endpoint, signal);
    const found = await attempt(endpoint, signal);
    if (typeof found === "string" || found.result) return found;
    lastResort = found;
    throw new RefusedError("DATA_LOSS", "the receipt lacks the result");
  };
  const outcome = await cluster.call<T>(signal, insist, { cost, turns }).catch((error: unknown) => {
    if (lastResort) return lastResort;
    throw error;
  });
  return typeof outcome === "string" ? outcome : cluster.withWholeChain(outcome as T & Receipt, signal);
}
