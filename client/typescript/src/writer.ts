import { Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { ConfigError, describe, NumberTakenError, UnavailableError } from "./errors.js";
import { type Key, type SignedRequest, signRequest } from "./key.js";
import { Numbers } from "./numbers.js";
import { deliver, isLostNumber } from "./outcome.js";
import type { Receipt } from "./receipt.js";

/** Signs and submits the requests of one client id. */
export class Writer {
  readonly numbers: Numbers;
  readonly #session = 1 + Math.floor(Math.random() * (2 ** 32 - 1));
  #preparing: Promise<unknown> | undefined;

  constructor(
    readonly cluster: Cluster,
    readonly key: Key,
    readonly client: string,
  ) {
    this.numbers = new Numbers(cluster.options.config.clientWindow);
  }

  async sign(op: Uint8Array, chosen: number | undefined, signal: AbortSignal): Promise<SignedRequest> {
    checkNumber(chosen);
    if (chosen === undefined) await this.#prepare(true, signal);
    return this.#sign(op, chosen ?? this.numbers.take(), chosen);
  }

  async submit(op: Uint8Array, chosen: number | undefined, signal: AbortSignal): Promise<Receipt> {
    checkNumber(chosen);
    for (;;) {
      await this.#prepare(chosen === undefined, signal);
      const number = chosen ?? this.numbers.take();
      try {
        return await this.numbers.inTurn(number, signal, async () =>
          this.#deliver(await this.#sign(op, number, chosen), signal),
        );
      } catch (error) {
        if (chosen !== undefined || !(error instanceof NumberTakenError)) throw error;
      }
    }
  }

  send(request: SignedRequest, signal: AbortSignal): Promise<Receipt> {
    return this.numbers.inTurn(request.number, signal, () => this.#deliver(request, signal));
  }

  /** Makes sure that later numbers were still unused at the time of this call. */
  async learnNumbers(signal: AbortSignal): Promise<void> {
    const { result } = await this.cluster.ask(signal, Subject.NUMBERS, this.client);
    const next = new DataView(result.slice().buffer).getBigUint64(8);
    if (next > Number.MAX_SAFE_INTEGER - 2 * this.numbers.window) {
      throw new ConfigError(`${this.client} has used up its numbers or has been retired: use another client id`);
    }
    this.numbers.learn(Number(next));
  }

  /** Confirms the members, and learns the numbers if necessary. Concurrent calls share one question. */
  async #prepare(needsNumber: boolean, signal: AbortSignal): Promise<void> {
    while (this.#preparing) await settled(this.#preparing, signal);
    if (needsNumber && this.numbers.stale) this.#preparing = this.learnNumbers(signal);
    else if (!this.cluster.confirmed) this.#preparing = this.cluster.confirm(signal);
    else return;
    try {
      await this.#preparing;
    } finally {
      this.#preparing = undefined;
    }
  }

  #sign(op: Uint8Array, number: number, chosen: number | undefined): Promise<SignedRequest> {
    // Without a session, a program that restarts and chooses the same number signs the same request.
    const session = chosen === undefined ? this.#session : 0;
    return signRequest(this.key, this.cluster.members.cluster, { client: this.client, number, session }, op);
  }

  async #deliver(request: SignedRequest, signal: AbortSignal): Promise<Receipt> {
    try {
      const receipt = await deliver(this.cluster, request, signal);
      this.numbers.settle(request.number);
      return receipt;
    } catch (error) {
      if (error instanceof NumberTakenError || isLostNumber((error as Error).cause)) this.numbers.lose(request.number);
      throw error;
    }
  }
}

export function checkNumber(number: number | undefined): void {
  if (number !== undefined && !(Number.isSafeInteger(number) && number >= 0)) {
    throw new ConfigError(`a request number must be a whole number below 2^53, got ${number}`);
  }
}

/** Waits until another call's work has ended, whatever its outcome. */
function settled(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const end = () => {
      signal.removeEventListener("abort", end);
      if (signal.aborted) reject(new UnavailableError(describe(signal.reason), { cause: signal.reason }));
      else resolve();
    };
    signal.addEventListener("abort", end);
    if (signal.aborted) end();
    work.then(end, end);
  });
}
