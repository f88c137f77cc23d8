// Finds out what has become of a request.

import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { concat, equal, fromBase64, toBase64, toBytes, u64, u8 } from "./encoding.js";
import { isRefusal, RefusedError } from "./errors.js";
import type { Plan } from "./failover.js";
import { OPERATION, signedSession } from "./key.js";
import type { Message } from "./message.js";
import type { Receipt, SignedRequest } from "./results.js";
import type { Endpoint } from "./transport.js";

/** A write takes about as long as this many probes. */
const WRITE_COST = 3;
const [NEVER, EXECUTED] = [u8(0), u8(1)];

/** The proven reason why a request has not been executed, and never will be. */
export type Loss = "taken" | "closed";

interface Circumstances {
  /** A batch that was executed before the request was signed. */
  since: number;
  /** Whether the replicas are known to sign outcomes, which needs version 4 of the rules. */
  strict: boolean;
  /** Whether, without an outcome, the receipt for a closed number may well be another process's. */
  contested: boolean;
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

  constructor(
    readonly cluster: Cluster,
    readonly request: SignedRequest,
    readonly known: Circumstances,
  ) {}

  async run(signal: AbortSignal): Promise<Receipt | Loss> {
    try {
      return await fullestReceipt(this.cluster, signal, (to, signal) => this.#attempt(to, signal), WRITE_COST);
    } catch (error) {
      // A quorum has said so, over connections that are pinned to its keys.
      if (isRefusal(error, "ALREADY_EXISTS") && this.cluster.direct) return "taken";
      throw error;
    }
  }

  /** Requests without a session are meant to merge, and larger sessions come from other signers. */
  get #unique(): boolean {
    return this.request.session > 0 && this.request.session < 2 ** 32;
  }

  async #attempt(endpoint: Endpoint, signal: AbortSignal): Promise<Receipt | Loss> {
    let response;
    try {
      response = await this.cluster.post(endpoint, "/v1/submit", { ...this.request, prove: true }, signal);
    } catch (error) {
      if (!isLostNumber(error)) throw error;
      return this.#investigate(endpoint, error, signal);
    }
    const receipt = await this.cluster.receiptIn(response, this.request);
    this.hint = response.uint("next");
    if (this.#unique && (this.known.strict || response.has("outcome"))) {
      const loss = await this.#loss(endpoint, signal, response);
      if (loss) return loss;
    }
    return this.#hasOurOp(receipt) ? receipt : "taken";
  }

  /** Checks the claim that the number is used or closed, which may be the work of an earlier attempt. */
  async #investigate(endpoint: Endpoint, refusal: RefusedError, signal: AbortSignal): Promise<Receipt | Loss> {
    let ambiguous = false;
    try {
      const loss = this.#unique && (await this.#loss(endpoint, signal));
      if (loss) return loss;
    } catch (error) {
      if (this.known.strict || !isRefusal(error, "INVALID_ARGUMENT")) throw error;
      ambiguous = this.known.contested || refusal.code === "ALREADY_EXISTS";
    }
    const receipt = await this.cluster.receiptAt(endpoint, this.request, signal);
    if (!this.#hasOurOp(receipt)) return "taken";
    if (ambiguous) throw refusal;
    return receipt;
  }

  /** Returns nothing if the number has executed this very request. It asks, unless the response has the outcome. */
  async #loss(endpoint: Endpoint, signal: AbortSignal, response?: Message): Promise<Loss | undefined> {
    const { cluster, request } = this;
    const op = (since: number) => concat([u64(request.number), u64(since), toBytes(request.client)]);
    const implied = { subject: Subject.OUTCOME, op: op(0), number: 0, nonce: new Uint8Array(16) };
    const { result } = await (response?.has("outcome")
      ? cluster.answerIn(response, implied, "outcome")
      : cluster.askAt(endpoint, newQuestion(Subject.OUTCOME, op(this.known.since)), signal));
    if (equal(result, NEVER)) return "closed";
    const ours = await signedSession(cluster.members.cluster, request.session, fromBase64(request.op));
    return equal(result, concat([EXECUTED, ours])) ? undefined : "taken";
  }

  #hasOurOp(receipt: Receipt): boolean {
    return receipt.kind === OPERATION && toBase64(receipt.op) === this.request.op;
  }
}

/** Anybody can replace the result in a receipt with its digest, so such a receipt is returned only as a last resort. */
export async function fullestReceipt<T extends Receipt | Loss>(
  cluster: Cluster,
  signal: AbortSignal,
  attempt: Plan<T>["attempt"],
  cost = 0,
): Promise<T> {
  let lastResort: T | undefined;
  const insist = async (endpoint: Endpoint, signal: AbortSignal) => {
    await cluster.reconfirmAt(endpoint, signal);
    const found = await attempt(endpoint, signal);
    if (typeof found === "string" || found.result) return found;
    lastResort = found;
    throw new RefusedError("DATA_LOSS", "the receipt lacks the result");
  };
  const outcome = await cluster.call<T>(signal, insist, { cost }).catch((error: unknown) => {
    if (lastResort) return lastResort;
    throw error;
  });
  return typeof outcome === "string" ? outcome : cluster.withWholeChain(outcome as T & Receipt, signal);
}
