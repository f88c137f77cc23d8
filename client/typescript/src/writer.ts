import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { fromBase64, quoted, toBase64 } from "./encoding.js";
import { ConfigError, isRefusal, NumberTakenError, RefusedError, unavailable, UnknownOutcomeError } from "./errors.js";
import { Gate, MAX_IN_FLIGHT, Waves } from "./gate.js";
import { Groups, Write } from "./groups.js";
import { type Key, OPERATION } from "./key.js";
import { checkOperation, checkResult } from "./kv.js";
import { Numbers } from "./numbers.js";
import { askAbout, checkIdempotencyKey, explainReused, firstReceipt, isOf, KEYS_SINCE, NO_ROOM } from "./once.js";
import { Delivery, isLostNumber, type Loss } from "./outcome.js";
import { type Identity, newSession, signRequest } from "./request.js";
import type { Receipt, SignedRequest } from "./results.js";
import { hasSecret } from "./secrets.js";
import type { Signal } from "./signal.js";
import type { Endpoint } from "./transport.js";
import { Turns } from "./turns.js";

/** Replicas sign outcomes from this version of the rules onwards. */
const OUTCOMES_SINCE = 4;
/** With groups, this many writes may be in flight, if the window allows it. */
const MAX_GROUPED = 1024;

interface Manner {
  check: boolean;
  /** Whether the request has never been sent before. */
  isNew?: boolean;
  signAgain?: boolean;
  kind?: number;
  couriers?: Turns;
  /** Whether the request has been sent as part of a group. */
  grouped?: boolean;
  withoutProof?: boolean;
}

/** Signs and submits the requests of one client id. The argument `chosen` is the caller's own number, if any. */
export class Writer {
  readonly numbers: Numbers;
  readonly #groups: Groups;
  readonly #numbering = new Gate(() => Math.min(this.numbers.room, this.#groups.usable ? Infinity : MAX_IN_FLIGHT));
  readonly #preparing = new Gate(() => 1);
  readonly #connections = new Gate(() => MAX_IN_FLIGHT);
  readonly #waves = new Waves();
  /** A faulty replica can have f+1 sign a next number that is far too low. */
  readonly #informants = new Turns();
  #signsOutcomes = false;
  #honoursKeys = false;

  constructor(
    readonly cluster: Cluster,
    readonly key: Key,
    readonly client: string,
  ) {
    this.numbers = new Numbers(cluster.config.clientWindow, cluster.options.groupWrites ? MAX_GROUPED : MAX_IN_FLIGHT);
    this.#groups = new Groups(this);
  }

  async sign(op: Uint8Array, chosen: number | undefined, signal: Signal): Promise<SignedRequest> {
    checkNumber(chosen);
    if (chosen === undefined) await this.#prepare(true, signal);
    return this.#sign(op, chosen ?? this.numbers.take(), chosen);
  }

  async submit(
    op: Uint8Array,
    chosen: number | undefined,
    check: boolean,
    signal: Signal,
    kind = OPERATION,
    idempotencyKey?: string,
  ): Promise<Receipt> {
    checkNumber(chosen);
    if (idempotencyKey !== undefined) await this.#allowKey(idempotencyKey, chosen, signal);

    // A faulty replica can hold each request back until other processes have closed its number.
    const manner = { check, isNew: true, kind, couriers: new Turns() };
    const write = new Write(op, idempotencyKey);
    if (chosen === undefined) {
      return this.#untilNumbered(signal, (losses) =>
        this.#alone(write, this.numbers.take(losses), undefined, manner, signal),
      );
    }
    return this.numbers.hold(chosen, async () => {
      await this.#prepare(false, signal);
      return this.#alone(write, chosen, chosen, manner, signal);
    });
  }

  /** Like `submit`, but shares a signature with concurrent writes if it can. The receipt never has a proof. */
  async submitInGroup(op: Uint8Array, check: boolean, signal: Signal, idempotencyKey?: string): Promise<Receipt> {
    checkOperation(this.cluster.config.stateMachine, op);
    if (idempotencyKey !== undefined) await this.#allowKey(idempotencyKey, undefined, signal);

    const manner = { check, isNew: true, couriers: new Turns(), withoutProof: true };
    const write = new Write(op, idempotencyKey);
    return this.#untilNumbered(signal, async (losses) => {
      // After a loss, the write needs a number further ahead and perhaps another endpoint than its neighbours.
      const receipt = losses === 0 ? await this.#inGroup(write, manner, signal) : undefined;
      return receipt ?? this.#alone(write, this.numbers.take(losses), undefined, manner, signal);
    });
  }

  /** Repeats an attempt for as long as it loses its number. */
  async #untilNumbered(signal: Signal, attempt: (losses: number) => Promise<Receipt>): Promise<Receipt> {
    for (let losses = 0; ; losses++) {
      // Each loss may leave less room.
      const receipt = await this.#numbering.enter(signal, async () => {
        await this.#prepare(true, signal);
        try {
          return await attempt(losses);
        } catch (error) {
          if (!(error instanceof NumberTakenError)) throw error;
          await new Promise((resolve) => setTimeout(resolve, Math.random() * 2 ** Math.min(losses + 1, 9)));
        }
      });
      if (receipt) return receipt;
    }
  }

  #alone(write: Write, number: number, chosen: number | undefined, manner: Manner, signal: Signal) {
    return this.numbers.hold(number, async () =>
      this.send(await this.#sign(write.op, number, chosen, manner.kind, write.idempotencyKey), manner, signal),
    );
  }

  /** Returns the receipt of a write, or undefined if it has not been part of a group, so that nothing has been sent. */
  async #inGroup(write: Write, manner: Manner, signal: Signal): Promise<Receipt | undefined> {
    try {
      const receipt = await this.#groups.submit(write, signal).catch(async (cause: unknown) => {
        if (!write.id || write.unsigned) throw cause;
        throw new UnknownOutcomeError(await this.#signAlone(write.id, write.op), cause);
      });
      if (receipt) {
        this.#informants.useful();
        checkResult(this.cluster.config.stateMachine, receipt, manner.check);
        return receipt;
      }
      if (!write.id) return undefined;

      // The group may have executed the write, whatever anybody has said, so only the same request is safe to send.
      const request = await this.#signAlone(write.id, write.op);
      return await this.send(request, { ...manner, grouped: true }, signal, () => this.#groups.passTurn(write));
    } finally {
      if (write.id) this.numbers.release(write.id.number);
    }
  }

  /** Signs a member of a group as a single request. */
  async #signAlone(id: Identity, op: Uint8Array): Promise<SignedRequest> {
    try {
      return await signRequest(this.key, this.cluster.members.cluster, id, op);
    } catch (cause) {
      // Any other error would tell the caller that the write has not been executed.
      throw new UnknownOutcomeError({ ...id, op: toBase64(op), signature: "" }, cause);
    }
  }

  /** Sends a request. `succeeded` is called if this very request has been executed, whatever its result. */
  async send(request: SignedRequest, manner: Manner, signal: Signal, succeeded?: () => void): Promise<Receipt> {
    const { isNew, signAgain, kind = OPERATION, couriers, grouped } = manner;
    const { number } = request;
    const { numbers } = this;
    const delivery = new Delivery(this.cluster, this.key, request, {
      strict: this.#signsOutcomes || this.#mustSignOutcomes || (request.since ?? null) !== null,
      contested: isNew || numbers.shared,
      kind,
      grouped,
    });

    const deliver = async () => {
      if (signAgain) await delivery.signAgain();
      await numbers.awaitTurn(number, signal);
      return this.#connections.enter(signal, async () => {
        await this.#waves.join(this.#connections.inside);
        return delivery.run(signal, couriers);
      });
    };

    let ended;
    try {
      ended = await numbers.hold(number, deliver);
    } catch (cause) {
      let recalled;
      if (isLostNumber(cause)) {
        this.#lose(false);
        recalled = await this.#recall(delivery.request, signal);
      }
      // Errors are not signed, so they prove nothing.
      if (!recalled) throw new UnknownOutcomeError(delivery.request, cause, delivery.executed);
      return this.#checked(delivery.request, recalled, manner);
    }

    if (typeof ended === "string") {
      this.#lose(ended === "taken");
      if (ended === "closed") couriers?.useless();
      return this.#checked(delivery.request, await this.#findFirst(delivery, ended, signal), manner);
    }

    numbers.succeed(number, delivery.hint);
    succeeded?.();
    this.#informants.useful();
    const recalled = ended.result ? undefined : await this.#recall(delivery.request, signal);
    return this.#checked(delivery.request, recalled ?? ended, manner);
  }

  async learnNumbers(signal: Signal): Promise<void> {
    const attempt = (endpoint: Endpoint, signal: AbortSignal) => this.#numbersAt(endpoint, signal);
    const { subject, result } = await this.cluster.call(signal, attempt, { turns: this.#informants });
    const next = new DataView(result.slice(-8).buffer).getBigUint64(0);
    if (next > Number.MAX_SAFE_INTEGER - 2 * this.numbers.window) {
      throw new ConfigError(`${this.client} has used up its numbers or has been retired: use another client id`);
    }
    this.#signsOutcomes = subject === "SUBJECT_PROGRESS";
    this.numbers.learn(Number(next));
  }

  /** Records a lost number. Unless a write has succeeded since, the last report of the next number was useless. */
  #lose(collided: boolean): void {
    this.numbers.lose(collided);
    this.#informants.useless();
  }

  /** Returns a receipt, unless the caller could mistake it for that of a success. */
  #checked(request: SignedRequest, found: Receipt, { check, kind = OPERATION, withoutProof }: Manner): Receipt {
    // A program must not come to rely on the proof of a write that merely happened to go alone.
    const receipt = withoutProof ? { ...found, proof: "" } : found;
    const isBlank = !receipt.result && !receipt.beginning;
    if (isBlank && (check || request.idempotency_key)) {
      const cause = new RefusedError("DATA_LOSS", "only a digest is left, so the application may have refused it");
      throw new UnknownOutcomeError(request, cause, true);
    }
    if (kind === OPERATION) checkResult(this.cluster.config.stateMachine, receipt, check);
    return receipt;
  }

  /** Returns what the replicas have under a request's idempotency key, which may outlast the request's receipt. */
  async #recall(request: SignedRequest, signal: Signal): Promise<Receipt | undefined> {
    if (!request.idempotency_key) return undefined;

    const op = fromBase64(request.op);
    try {
      const answer = await askAbout(this, request.idempotency_key, signal);
      if (!(await isOf(answer, op))) return undefined;

      const first = await firstReceipt(this.cluster, answer, op, signal);
      return { ...first, repeated: first.client !== request.client || first.number !== request.number };
    } catch {
      return undefined; // The caller has an outcome of its own to report.
    }
  }

  /** Returns the receipt of an earlier request with the idempotency key of one that will never be executed. */
  async #findFirst({ request, noRoom }: Delivery, loss: Loss, signal: Signal): Promise<Receipt> {
    const { number, idempotency_key: key } = request;
    if (key) {
      const op = fromBase64(request.op);
      const unknown = (cause: unknown): never => {
        throw new UnknownOutcomeError(request, cause);
      };
      const answer = await askAbout(this, key, signal).catch(unknown);
      if (await isOf(answer, op)) return firstReceipt(this.cluster, answer, op, signal).catch(unknown);

      if (answer.result.length > 0) throw new RefusedError("FAILED_PRECONDITION", explainReused(key));
      if (noRoom) {
        throw Object.assign(new RefusedError("RESOURCE_EXHAUSTED", `${NO_ROOM}: ${noRoom}`), { retryable: true });
      }
    }

    const reason =
      loss === "taken"
        ? `has used the number ${number} for another request`
        : `has closed the number ${number} without using it`;
    throw new NumberTakenError(`${this.client} ${reason}, so this request will never be executed: make a new one`);
  }

  /** Throws, before anything is signed, unless a write can have an idempotency key. */
  async #allowKey(key: string, chosen: number | undefined, signal: Signal): Promise<void> {
    checkIdempotencyKey(key);
    if (chosen !== undefined) throw new ConfigError("idempotencyKey and number both name the write: leave number out");
    if (this.#honoursKeys || (this.cluster.config.rulesVersion ?? 0) >= KEYS_SINCE) return;

    // The rules may have been raised since the file was written.
    await askAbout(this, key, signal).catch((error: unknown) => {
      if (!isRefusal(error, "INVALID_ARGUMENT")) throw error;
      const advice = `"pbft member set rules_version=${KEYS_SINCE}" (see docs/upgrade.md)`;
      throw new RefusedError("INVALID_ARGUMENT", `idempotency keys need newer rules: raise them with ${advice}`);
    });
    this.#honoursKeys = true;
  }

  get #mustSignOutcomes(): boolean {
    return (this.cluster.config.rulesVersion ?? 0) >= OUTCOMES_SINCE;
  }

  /** Returns an answer whose result ends with the id's next number. */
  async #numbersAt(endpoint: Endpoint, signal: AbortSignal) {
    await this.cluster.reconfirmAt(endpoint, signal);
    try {
      return await this.cluster.askAt(endpoint, newQuestion(Subject.PROGRESS, this.client), signal);
    } catch (error) {
      if (this.#mustSignOutcomes || !isRefusal(error, "INVALID_ARGUMENT")) throw error;
      return this.cluster.askAt(endpoint, newQuestion(Subject.NUMBERS, this.client), signal);
    }
  }

  /** Confirms the members, and learns the numbers if necessary. Concurrent calls share one question. */
  async #prepare(needsNumber: boolean, signal: Signal): Promise<void> {
    if (signal.aborted) throw unavailable(signal);
    if (this.cluster.confirmed && !(needsNumber && this.numbers.stale)) return;
    await this.#preparing.enter(signal, async () => {
      if (needsNumber && this.numbers.stale) await this.learnNumbers(signal);
      else if (!this.cluster.confirmed) await this.cluster.confirm(signal);
    });
  }

  async #sign(
    op: Uint8Array,
    number: number,
    chosen: number | undefined,
    kind = OPERATION,
    idempotencyKey?: string,
  ): Promise<SignedRequest> {
    checkOperation(this.cluster.config.stateMachine, op);
    const { client, key } = this;
    const { executed, members } = this.cluster;

    // A program that restarts and chooses the same number must sign the same request, so it gets no session. Nor can
    // any batch be said to precede it, because an earlier run may have had it executed.
    if (chosen !== undefined) return signRequest(key, members.cluster, { client, number, session: 0 }, op, kind);

    const session = newSession();
    if (idempotencyKey !== undefined) {
      const id = { client, number, session, since: executed, idempotency_key: idempotencyKey };
      return signRequest(key, members.cluster, id, op);
    }

    const request = await signRequest(key, members.cluster, { client, number, session }, op, kind);
    // The field also tells a later process that it can insist on a signed outcome.
    return this.#signsOutcomes ? { ...request, since: executed } : request;
  }
}

/** Refuses a secret, because a client id is sent to the replicas and appears in errors. */
export function checkClientId(client: string): void {
  if (hasSecret(client)) {
    throw new ConfigError("clientId must be the name to which the key was granted, but it looks like a secret");
  }
}

export function checkNumber(number: number | undefined): void {
  if (number !== undefined && !(Number.isSafeInteger(number) && number >= 0)) {
    throw new ConfigError(`a request number must be a whole number below 2^53, got ${quoted(number)}`);
  }
}
