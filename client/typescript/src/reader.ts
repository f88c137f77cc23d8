import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { toText } from "./encoding.js";
import { describe, isRefusal, RefusedError, UnavailableError, UnknownOutcomeError } from "./errors.js";
import type { Gate } from "./gate.js";
import { OPERATION, READ } from "./key.js";
import { checkResult } from "./kv.js";
import { isLostNumber } from "./outcome.js";
import { KV_AGAIN, READ_AGAIN, READ_UNSUPPORTED, READ_WRITES } from "./phrases.js";
import { answerIn, askIfWrites, isKvWrite, notARead, ORDERED_READS_SINCE, USE_SUBMIT, WouldWrite } from "./reads.js";
import type { Answer, Receipt } from "./results.js";
import type { Signal } from "./signal.js";
import type { Endpoint } from "./transport.js";
import type { Writer } from "./writer.js";

/** Answers a client's reads, and orders those that need it. */
export class Reader {
  /** Before this epoch, the application is known not to tell reads from writes. */
  #strictFrom = 0;

  constructor(
    readonly cluster: Cluster,
    readonly gate: Gate,
    /** Returns the writer of a client id, or of the client's own. */
    readonly writer: (id?: string) => Writer,
  ) {}

  /** Answers a read. The advice is the message of the refusal if the operation would write. */
  async read(op: Uint8Array, check: boolean, signal: Signal, advice = USE_SUBMIT): Promise<Answer> {
    const application = this.cluster.config.stateMachine;
    // This needs no quorum.
    if (application === "kv" && isKvWrite(op)) throw notARead(application, advice);

    let answer;
    try {
      answer = (await this.#tryRead(op, signal)) ?? (await this.#readDeclined(op, signal));
    } catch (error) {
      throw error instanceof WouldWrite ? notARead(application, advice) : error;
    }
    checkResult(application, answer, check);
    return answer;
  }

  async #ask(op: Uint8Array, canOrder: boolean, signal: Signal): Promise<Answer> {
    const { cluster } = this;
    const attempt = (to: Endpoint, signal: AbortSignal) => cluster.askAt(to, newQuestion(Subject.READ, op), signal);
    const answer = await this.gate.enter(signal, () => cluster.call(signal, attempt, { cost: 1, declines: canOrder }));
    return cluster.withWholeChain(answer, signal);
  }

  /** Returns the answer to a read, or undefined if the replicas say that it has to be ordered. */
  async #tryRead(op: Uint8Array, signal: Signal): Promise<Answer | undefined> {
    try {
      return await this.#ask(op, true, signal);
    } catch (error) {
      if (!isRefusal(error, "FAILED_PRECONDITION")) throw error;
      return undefined;
    }
  }

  /** Throws an error if a quorum says that an operation would write. */
  async #refuseWrite(op: Uint8Array, signal: Signal): Promise<void> {
    const answer = await this.#tryRead(askIfWrites(op), signal);
    if (answer?.text === READ_WRITES) throw new WouldWrite();
  }

  get #ordersReads(): boolean {
    return (this.cluster.config.rulesVersion ?? 0) >= ORDERED_READS_SINCE;
  }

  /** Answers a read that the replicas have declined to answer directly. */
  async #readDeclined(op: Uint8Array, signal: Signal): Promise<Answer> {
    const { key } = this.cluster.options;
    // The answer to that question also reveals whether the rules have been raised.
    if (!key || !this.#ordersReads) await this.#refuseWrite(op, signal);
    if (!key) return this.#ask(op, false, signal);

    // An application opts in with a version of its own, and thus only at the start of an epoch.
    while (this.#ordersReads && this.cluster.members.epoch >= this.#strictFrom) {
      const answer = await this.#orderRead(op, signal);
      if (answer) return answer;
    }
    return this.#submitRead(op, signal);
  }

  /** Orders an operation as a read. It returns undefined if that needs another attempt, which does no harm. */
  async #orderRead(op: Uint8Array, signal: Signal): Promise<Answer | undefined> {
    const { epoch } = this.cluster.members;
    let receipt;
    try {
      receipt = await this.#send(op, READ, signal);
    } catch (error) {
      if (!(error instanceof UnknownOutcomeError)) throw error;
      if (isLostNumber(error.cause)) return undefined;
      // A missing right is not the reason to give for a write.
      if (error.cause instanceof RefusedError) await this.#refuseWrite(op, signal);
      throw error.cause;
    }

    if (!receipt.result || receipt.text === READ_AGAIN) return undefined;
    if (receipt.text === READ_UNSUPPORTED) {
      this.#strictFrom = epoch + 1;
      return undefined;
    }

    const result = answerIn(receipt.result);
    if (!result) throw new WouldWrite();
    return asAnswer(receipt, result);
  }

  /** Orders a read as an ordinary operation. Only of kv is it known that doing so twice does no harm. */
  async #submitRead(op: Uint8Array, signal: Signal): Promise<Answer> {
    const harmless = this.cluster.config.stateMachine === "kv";
    for (;;) {
      try {
        const receipt = await this.#send(op, OPERATION, signal);
        if (harmless && receipt.text === KV_AGAIN) continue;
        if (receipt.result) return asAnswer(receipt, receipt.result);

        const lost = "the read was ordered, but no endpoint has returned its result";
        throw harmless ? new UnavailableError(lost) : submitted(lost);
      } catch (error) {
        if (!(error instanceof UnknownOutcomeError)) throw error;
        if (harmless && isLostNumber(error.cause)) continue;
        throw harmless || error.cause instanceof RefusedError ? error.cause : submitted(describe(error.cause));
      }
    }
  }

  async #send(op: Uint8Array, kind: number, signal: Signal): Promise<Receipt> {
    // A read must not close numbers that the caller chooses or has stored, so it may need an id of its own.
    const shared = !this.writer().numbers.used;
    const writer = this.writer(shared ? `${this.cluster.name}/~reads` : undefined);
    if (shared) await writer.learnNumbers(signal); // Without an outcome, a receipt is fresh only if its number is.
    return writer.submit(op, undefined, { check: false, kind }, signal);
  }
}

function asAnswer({ batch, epoch, signers, proof, op }: Receipt, result: Uint8Array): Answer {
  return { result, text: toText(result), batch, epoch, signers, proof, op, subject: "SUBJECT_READ" };
}

function submitted(reason: string): UnavailableError {
  const error = new UnavailableError(
    `the read had to be submitted as an ordinary operation, so if it can write, it may have done so: ${reason}`,
  );
  error.retryable = false;
  return error;
}
