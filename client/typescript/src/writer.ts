import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { fromBase64, quoted, toBase64, toBytes } from "./encoding.js";
import { ConfigError, isRefusal, NumberTakenError, RefusedError, unavailable, UnknownOutcomeError } from "./errors.js";
import { Gate, MAX_IN_FLIGHT, Waiters, Waves } from "./gate.js";
import { Groups, withoutProof, Write } from "./groups.js";
import { type Key, OPERATION, READ } from "./key.js";
import { checkOperation, checkResult } from "./kv.js";
import { Numbers } from "./numbers.js";
import { askAbout, checkIdempotencyKey, explainReused, firstReceipt, isOf, KEYS_SINCE, NO_ROOM } from "./once.js";
import { Delivery, isLostNumber, type Loss } from "./outcome.js";
import { type Identity, newSession, signRequest } from "./request.js";
import type { Receipt, SignedRequest } from "./results.js";
import { hasSecret } from "./secrets.js";
import { firstNumber, type Service } from "./service.js";
import type { Signal } from "./signal.js";
import type { Endpoint } from "./transport.js";
import { Turns } from "./turns.js";

/** Replicas sign outcomes from this version of the rules onwards. */
const OUTCOMES_SINCE = 4;
/** A service's write stays in groups for this many losses, since a move is likely to end them. */
const REGROUPED_LOSSES = 2;
/** Whatever the application makes of it, an ordered read changes nothing. */
const HARMLESS_READ = toBytes("get ~");

/** What a caller says about a write. */
interface Order {
  check: boolean;
  kind?: number;
  idempotencyKey?: string | undefined;
  /** Lets the write share a signature with others. Its receipt then has no proof, whichever way it has gone. */
  mayGroup?: boolean;
  renewal?: boolean;
  signAgain?: boolean;
}

/** An operation that gets new numbers until one of them is not lost. */
class Job {
  alone: boolean;
  losses = 0;
  /** A faulty replica can hold each request back until other processes have closed its number. */
  readonly couriers = new Turns();

  constructor(
    readonly op: Uint8Array,
    readonly order: Order,
  ) {
    this.alone = !!order.renewal || !order.mayGroup;
  }

  /** Whether the replicas would recognise a repeat of the call, although it gets another number. */
  get repeatable(): boolean {
    return this.order.idempotencyKey !== undefined;
  }
}

/** All places where a write may wait for others. The renewals of locks have a set of their own. */
class Queues {
  readonly numbering: Gate;
  readonly preparing = new Gate(() => 1);
  readonly connections = new Gate(() => MAX_IN_FLIGHT);
  readonly waves = new Waves();

  constructor(room: () => number) {
    this.numbering = new Gate(room);
  }
}

/** Signs and submits the requests of one client id. The argument `chosen` is the caller's own number, if any. */
export class Writer {
  readonly numbers: Numbers;
  /** It may pass writes with automatic numbers to other ids. */
  service: Service<Writer> | undefined;
  readonly #groups: Groups;
  readonly #queues = new Queues(() => this.#current.#room(this.#grouping));
  readonly #renewals = new Queues(() => this.#current.#room(false));
  /** A faulty replica can have f+1 sign a next number that is far too low. */
  readonly #informants = new Turns();
  /** Whether the client groups its writes. */
  #grouping = false;
  /** The writes that wait for a scout, while there is one. */
  #followers: Waiters | undefined;
  /** The last id under which a scout has kept its number. */
  #scouted: Writer | undefined;
  #signsOutcomes = false;
  #honoursKeys = false;

  constructor(
    readonly cluster: Cluster,
    readonly key: Key,
    readonly client: string,
  ) {
    this.numbers = new Numbers(cluster.config.clientWindow, firstNumber(client));
    this.#groups = new Groups(this);
  }

  async sign(op: Uint8Array, chosen: number | undefined, signal: Signal): Promise<SignedRequest> {
    checkNumber(chosen);
    checkOperation(this.cluster.config.stateMachine, op);
    if (chosen !== undefined) return this.#signChosen(op, chosen);

    await this.#prepare(() => this.numbers.stale, this.#queues, signal);
    return this.#signNew(op, this.numbers.take());
  }

  async submit(op: Uint8Array, chosen: number | undefined, order: Order, signal: Signal): Promise<Receipt> {
    checkNumber(chosen);
    checkOperation(this.cluster.config.stateMachine, op);
    if (order.idempotencyKey !== undefined) await this.#allowKey(order.idempotencyKey, chosen, signal);

    if (chosen !== undefined) {
      return this.numbers.hold(chosen, async () => {
        await this.#prepare(() => false, this.#queues, signal);
        return this.send(await this.#signChosen(op, chosen), { check: order.check }, signal);
      });
    }

    this.#grouping ||= !!order.mayGroup;
    if (this.service) this.service.writes++;
    const job = new Job(op, order);
    for (;;) {
      // Each loss may leave less room.
      const receipt = await this.#queuesFor(order).numbering.enter(signal, () =>
        this.service && order.mayGroup && !order.renewal ? this.#scout(job, signal) : this.#try(job, signal),
      );
      if (receipt) return receipt;
    }
  }

  /** Reports whether the id exists. A read creates it, because a liar could keep a write that is refused. */
  async open(create: boolean, informants: Turns, signal: Signal): Promise<boolean> {
    let exists = (await this.learnNumbers(signal, informants)) > 0;
    if (create && !exists) {
      await this.#attempt(new Job(HARMLESS_READ, { check: false, kind: READ }), signal);
      exists = true;
    }
    this.numbers.forgetOthers();
    return exists;
  }

  get #current(): Writer {
    return this.service?.current ?? this;
  }

  #queuesFor({ renewal }: Order): Queues {
    return renewal ? this.#renewals : this.#queues;
  }

  /** Returns how many writes may have a number. Those in a group need no connection of their own. */
  #room(grouping: boolean): number {
    return this.numbers.room(grouping && this.#groups.usable);
  }

  /** Like `#try`, but lets one write try an id first. If a whole group collided, each loss would need its own proof. */
  async #scout(job: Job, signal: Signal): Promise<Receipt | undefined> {
    await this.#awaitMove(job, signal);
    while (this.#followers) await this.#followers.wait(signal);
    const writer = this.#current;
    if (writer === this.#scouted) return this.#try(job, signal);

    const followers = (this.#followers = new Waiters());
    writer.numbers.used = true; // The scout leaves no gap, so that it meets any other process's.
    const { losses } = job;
    try {
      return await this.#try(job, signal);
    } finally {
      this.#scouted = job.losses === losses ? writer : undefined;
      this.#followers = undefined;
      followers.wakeAll();
    }
  }

  /** Makes one attempt, and returns undefined if that has lost its number. */
  async #try(job: Job, signal: Signal): Promise<Receipt | undefined> {
    const writer = await this.#choose(job, signal);
    try {
      const receipt = await writer.#attempt(job, signal);
      this.service?.succeed();
      return receipt;
    } catch (error) {
      if (!(error instanceof NumberTakenError)) throw error;
    }

    // A write that goes alone can aim further ahead than its neighbours, and choose its courier.
    const losses = ++job.losses;
    job.alone ||= losses > (this.service ? REGROUPED_LOSSES : 0);

    // The move begins here, because the crowded id has no room for a write until the others have lost too.
    this.service?.lose(writer);
    await this.#awaitMove(job, signal);

    await new Promise((resolve) => setTimeout(resolve, Math.random() * 2 ** Math.min(losses, 9)));
    return undefined;
  }

  #awaitMove({ order }: Job, signal: Signal): Promise<void> | undefined {
    return order.renewal ? undefined : this.service?.settle(signal);
  }

  /** Returns the id for a write's next attempt, once it is ready to choose a number. */
  async #choose(job: Job, signal: Signal): Promise<Writer> {
    await this.#awaitMove(job, signal);
    const writer = this.#current;
    try {
      await writer.#prepare(() => writer.#mustLearn(), writer.#queuesFor(job.order), signal);
    } catch (error) {
      if (!(error instanceof ConfigError) || writer === this) throw error;
      this.service?.goHome();
      return this.#choose(job, signal);
    }
    return writer;
  }

  /** After a pause, an old number will do if its loss could be proved from the latest batches alone. */
  #mustLearn(): boolean {
    const { cluster, numbers } = this;
    return numbers.stale && !(numbers.undisturbed && this.#signsOutcomes && cluster.confirmed && cluster.unsealed);
  }

  /** Sends a write under a new number. A NumberTakenError proves that it will never be executed under that. */
  async #attempt(job: Job, signal: Signal): Promise<Receipt> {
    const { numbers } = this;
    const { op, order, losses } = job;
    const number = order.renewal ? numbers.keepForRenewal(losses) : await numbers.keepInTurn(losses, signal);
    try {
      const receipt = job.alone
        ? undefined
        : await this.#inGroup(new Write(number, op, order.idempotencyKey), job, signal);
      if (receipt) return receipt;
      return await this.send(await this.#signNew(op, number, order.kind, order.idempotencyKey), order, signal, job);
    } finally {
      numbers.release(number);
    }
  }

  /** Returns the receipt of a write, or undefined if it has not been part of a group, so that nothing has been sent. */
  async #inGroup(write: Write, job: Job, signal: Signal): Promise<Receipt | undefined> {
    const receipt = await this.#groups.submit(write, signal).catch(async (cause: unknown) => {
      if (!write.id) throw cause;
      throw new UnknownOutcomeError(await this.#signAlone(write.id, write.op), cause, false, job.repeatable);
    });
    if (receipt) {
      this.#informants.useful();
      checkResult(this.cluster.config.stateMachine, receipt, job.order.check);
      return receipt;
    }
    if (!write.id) return undefined;

    // The group may have executed the write, whatever anybody has said, so only the same request is safe to send.
    const request = await this.#signAlone(write.id, write.op);
    return this.send(request, job.order, signal, job, write);
  }

  /** Signs a member of a group as a single request. */
  async #signAlone(id: Identity, op: Uint8Array): Promise<SignedRequest> {
    try {
      return await signRequest(this.key, this.cluster.members.cluster, id, op);
    } catch (cause) {
      // Any other error would tell the caller that the write has not been executed.
      throw new UnknownOutcomeError({ ...id, op: toBase64(op), signature: "" }, cause, false, !!id.idempotency_key);
    }
  }

  /** Sends a request. It has a job if this process has just chosen its number, and `grouped` if a group had it. */
  async send(request: SignedRequest, order: Order, signal: Signal, job?: Job, grouped?: Write): Promise<Receipt> {
    const { number } = request;
    const { numbers } = this;
    const delivery = new Delivery(this.cluster, this.key, request, {
      strict: this.#signsOutcomes || this.#mustSignOutcomes || (request.since ?? null) !== null,
      contested: !!job || numbers.shared,
      kind: order.kind ?? OPERATION,
      grouped: !!grouped,
    });

    const deliver = async () => {
      if (order.signAgain) await delivery.signAgain();
      await numbers.awaitTurn(number, signal);
      const { connections, waves } = this.#queuesFor(order);
      return connections.enter(signal, async () => {
        await waves.join(connections.inside);
        return delivery.run(signal, job?.couriers);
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
      if (!recalled) throw new UnknownOutcomeError(delivery.request, cause, delivery.executed, job?.repeatable);
      return this.#checked(delivery.request, recalled, order);
    }

    if (typeof ended === "string") {
      return this.#checked(delivery.request, await this.#explain(delivery, ended, job, signal), order);
    }

    numbers.succeed(number, delivery.hint);
    if (grouped) this.#groups.passTurn(grouped);
    this.#informants.useful();
    const recalled = ended.result ? undefined : await this.#recall(delivery.request, signal);
    return this.#checked(delivery.request, recalled ?? ended, order);
  }

  /** Asks for the id's next number, and returns it. It is 0 if the id does not exist. */
  async learnNumbers(signal: Signal, turns = this.#informants): Promise<number> {
    const attempt = (endpoint: Endpoint, signal: AbortSignal) => this.#numbersAt(endpoint, signal);
    const { subject, result } = await this.cluster.call(signal, attempt, { turns });
    const next = new DataView(result.slice(-8).buffer).getBigUint64(0);
    if (next > Number.MAX_SAFE_INTEGER - 2 * this.numbers.window) {
      throw new ConfigError(`${this.client} has used up its numbers or has been retired: use another client id`);
    }
    this.#signsOutcomes = subject === "SUBJECT_PROGRESS";
    this.numbers.learn(Number(next));
    return Number(next);
  }

  /** Records a lost number. Unless a write has succeeded since, the last report of the next number was useless. */
  #lose(collided: boolean): void {
    this.numbers.lose(collided);
    this.#informants.useless();
  }

  /** Returns a receipt, unless the caller could mistake it for that of a success. */
  #checked(request: SignedRequest, found: Receipt, { check, kind = OPERATION, mayGroup }: Order): Receipt {
    // A program must not come to rely on the proof of a write that merely happened to go alone.
    const receipt = mayGroup ? withoutProof({ ...found }) : found;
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

  /** Returns the receipt of an earlier request with the same idempotency key, or says why a request has none. */
  async #explain(delivery: Delivery, loss: Loss, job: Job | undefined, signal: Signal): Promise<Receipt> {
    // A first collision needs no question about the key, because the next attempt will run into it too.
    const isCollision = job?.losses === 0 && loss === "taken";
    const first = isCollision ? undefined : await this.#findFirst(delivery, signal);
    if (first) return first;

    this.#lose(loss === "taken");
    if (loss === "closed") job?.couriers.useless();
    const { number } = delivery.request;
    const reason =
      loss === "taken"
        ? `has used the number ${number} for another request`
        : `has closed the number ${number} without using it`;
    throw new NumberTakenError(`${this.client} ${reason}, so this request will never be executed: make a new one`);
  }

  /** Returns the receipt of an earlier request with the idempotency key of one that will never be executed. */
  async #findFirst({ request, noRoom }: Delivery, signal: Signal): Promise<Receipt | undefined> {
    const key = request.idempotency_key;
    if (!key) return undefined;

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
    return undefined;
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
  async #prepare(mustLearn: () => boolean, queues: Queues, signal: Signal): Promise<void> {
    if (signal.aborted) throw unavailable(signal);
    if (this.cluster.confirmed && !mustLearn()) return;
    await queues.preparing.enter(signal, async () => {
      if (mustLearn()) await this.learnNumbers(signal);
      else if (!this.cluster.confirmed) await this.cluster.confirm(signal);
    });
  }

  /**
   * A program that restarts and chooses the same number must sign the same request, so it gets no session. Nor can any
   * batch be said to precede it, because an earlier run may have had it executed.
   */
  #signChosen(op: Uint8Array, number: number): Promise<SignedRequest> {
    return signRequest(this.key, this.cluster.members.cluster, { client: this.client, number, session: 0 }, op);
  }

  /** Signs a write whose number has just been taken, and that has never been sent. */
  #signNew(op: Uint8Array, number: number, kind = OPERATION, idempotencyKey?: string): Promise<SignedRequest> {
    const named = idempotencyKey !== undefined && { idempotency_key: idempotencyKey };
    // A key is signed together with this field. It also tells a later process that it can insist on an outcome.
    const dated = (named || this.#signsOutcomes) && { since: this.cluster.executed };

    const id = { client: this.client, number, session: newSession(), ...dated, ...named };
    return signRequest(this.key, this.cluster.members.cluster, id, op, kind);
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
