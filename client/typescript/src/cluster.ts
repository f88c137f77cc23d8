import { checkAnswer, encodeQuestion, newQuestion, type Question, Subject } from "./answer.js";
import type { Config, Replica } from "./config.js";
import { check, describe, isRefusal, unavailable, UnknownSignersError, VerificationError } from "./errors.js";
import { Failover, HedgeBudget, type Plan } from "./failover.js";
import { Gate, Waiters } from "./gate.js";
import type { Trip } from "./gatherer.js";
import { Lineage } from "./lineage.js";
import { maxFaulty, Members, quorum } from "./members.js";
import type { Message } from "./message.js";
import type { ClientOptions } from "./options.js";
import { Pacer } from "./pacer.js";
import { chainSteps, withChain } from "./proof.js";
import { Ranking } from "./ranking.js";
import { checkReceipt } from "./receipt.js";
import { parseRelays } from "./relays.js";
import { Reports } from "./reports.js";
import type { Answer, Receipt, SignedRequest } from "./results.js";
import { type Signal, Stopper, toAbortSignal, within } from "./signal.js";
import { Tokens } from "./tokens.js";
import { explainTooOld } from "./too_old.js";
import { type Endpoint, fetchTransport, idOf, nameOf, type Transport, UnexpectedKeyError } from "./transport.js";

/** For how many milliseconds a quorum's answer counts as confirming the members. */
const CONFIRMATION_LIFETIME = 5000;
export const PATIENCE = 1000;
const REFRESH_INTERVAL = 2000;
const PROBE_TIMEOUT = 5000;
/** How long the first calls wait to learn which replica is nearest. */
const FIRST_CONTACT = 2000;
const NO_CONTACT = "; no replica has accepted a connection";
/** The answers about these subjects confirm the members themselves. */
const SIGNED_BY_A_QUORUM: readonly number[] = [Subject.READ, Subject.NUMBERS, Subject.KEY];

/** The codes that asking again will not change. */
export const FINAL = [
  "INVALID_ARGUMENT",
  "UNAUTHENTICATED",
  "PERMISSION_DENIED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "DATA_LOSS",
];

type RequestId = Pick<SignedRequest, "client" | "number">;

interface Policy {
  /** How many times as long as a probe an attempt should take, or 0 if that cannot be said. */
  cost?: number;
  /** The series of calls to which this one belongs, if a valid answer may turn out to be useless. */
  turns?: Plan<unknown>["turns"];
  /** Whether a long wait is reported, because the call may have no timeout. */
  warns?: boolean;
  patience?: number;
  /** Whether the call ends once a correct endpoint has declined it with FAILED_PRECONDITION. */
  declines?: boolean;
  /** The callers that share the call, each of which may give up before it ends. */
  trip?: Trip;
}

/** What a client knows about a cluster. Every response is verified here, and updates that knowledge. */
export class Cluster {
  members: Members;
  config: Config;
  /** A batch that has been executed. A seal may use its number again, so any batch of a later epoch supersedes it. */
  #progress = { epoch: 0, batch: 0 };
  /** What a quorum last signed. The members can be behind this epoch only if it has the same voters. */
  #confirmed = { epoch: 0, at: -Infinity };
  readonly #reconfirming = new Map<string, Gate>();
  #endpoints: Endpoint[];
  readonly #relays: number;
  readonly #ranking = new Ranking();
  readonly #pacer = new Pacer();
  readonly #lineage: Lineage;
  readonly #reports: Reports;
  readonly #tokens: Tokens | undefined;
  /** The last epoch for which all endpoints have been probed. */
  #surveyed = -1;
  #surveying = 0;
  /** How many reads and writes are in flight. */
  #calls = 0;
  readonly #surveyWaiters = new Waiters();
  /** The calls that wait until a handshake has ended, or all have failed. After that, it is undefined. */
  #firstCalls: Waiters | undefined;
  readonly #closing = new Stopper();
  /** Why the file is out of date, once the client has warned of that. */
  #outdated = "";
  readonly #hedges = new HedgeBudget();

  constructor(
    readonly options: ClientOptions,
    readonly name: string,
    readonly transport: Transport,
  ) {
    this.members = Members.of(options.config);
    this.config = options.config;
    const relays = parseRelays(options.urls ?? [], transport === fetchTransport);
    this.#relays = relays.length;
    this.#endpoints = this.direct ? this.#replicaEndpoints() : relays;
    this.#lineage = new Lineage(this.members, relays.length, this.#pacer);
    this.#reports = new Reports(transport, options);
    this.#tokens = options.key && transport.get && new Tokens(options.key, this.members.cluster);
    if (this.direct && transport.open) this.#firstCalls = new Waiters();
    if (this.direct) Cluster.#refreshLater(new WeakRef(this), 0);
  }

  /** Whether the client calls the replicas themselves. */
  get direct(): boolean {
    return !this.options.urls;
  }

  close(): void {
    this.#closing.abort();
    this.transport.close();
  }

  /** The highest batch that is known to have been executed in the cluster's current history. */
  get executed(): number {
    return this.#progress.batch;
  }

  /** Whether a quorum has answered recently. If not, f+1 signatures might come from keys that have been retired. */
  get confirmed(): boolean {
    return this.#wasConfirmed(Date.now());
  }

  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  /** Whether nothing shows that the cluster was ever sealed or restored, which uses batch numbers again. */
  get unsealed(): boolean {
    return !this.options.config.epoch && this.#epoch === this.members.epoch;
  }

  /** How many endpoints must refuse a call before the client believes that all would. */
  get enoughRefusals(): number {
    return this.#relays || quorum(this.members.voters);
  }

  /** Records a batch that a correct replica has executed. */
  reach(epoch: number, batch: number): void {
    const later = epoch === this.#progress.epoch ? batch > this.executed : epoch > this.#progress.epoch;
    if (later) this.#progress = { epoch, batch };
  }

  /** Makes attempts until one succeeds. */
  call<T>(signal: Signal, attempt: Plan<T>["attempt"], policy: Policy = {}): Promise<T> {
    if (this.direct) this.#survey(0);
    if (this.#firstCalls && !signal.aborted) {
      return this.#awaitContact(this.#firstCalls, signal, policy).then(() => this.call(signal, attempt, policy));
    }

    const weakQuorum = this.#relays || maxFaulty(this.members.voters) + 1;
    const failover = new Failover({
      endpoints: () => this.#ranking.order(this.#endpoints),
      turns: policy.turns,
      patience: policy.patience ?? this.#hedges.stretch(PATIENCE),
      hedges: this.#hedges,
      weakQuorum,
      ranking: this.#ranking,
      warn: (message) => {
        if (policy.warns && !this.options.onFailure) console.warn(`pbft-client: ${message}`);
      },
      refusalsNeeded: (code) => {
        if (code === "FAILED_PRECONDITION" && policy.declines) return weakQuorum;
        return FINAL.includes(code) ? this.enoughRefusals : Infinity;
      },
      attempt: async (endpoint, signal) => {
        try {
          if (!policy.cost) return await attempt(endpoint, signal);

          const began = performance.now();
          const value = await this.#ranking.observe(endpoint, policy.cost, this.#calls, () =>
            attempt(endpoint, signal),
          );
          this.#hedges.served(performance.now() - began);
          return value;
        } catch (error) {
          if (!signal.aborted) this.options.onFailure?.(endpoint.url, error);
          if (error instanceof UnexpectedKeyError) await this.#meetStranger(endpoint, error, signal);
          if (error instanceof UnknownSignersError) await this.#askForMembers(endpoint, signal);
          throw error;
        }
      },
    });
    if (policy.trip) policy.trip.report = () => failover.report();
    if (!policy.cost) return failover.run(signal);
    this.#calls++;
    return failover.run(signal).finally(() => this.#calls--);
  }

  /** Has a quorum confirm the members. */
  confirm(signal: Signal): Promise<void> {
    return this.call(signal, (endpoint, signal) => this.#probe(endpoint, signal));
  }

  /** Has a quorum confirm the members, unless one has done so recently. Concurrent calls share a question. */
  async reconfirmAt(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    const now = Date.now();
    if (this.#wasConfirmed(now)) return;

    const gate = this.#reconfirming.get(idOf(endpoint)) ?? new Gate(() => 1);
    this.#reconfirming.set(idOf(endpoint), gate);
    await gate.enter(signal, async () => {
      if (!this.#wasConfirmed(now)) await this.#probe(endpoint, signal);
    });
  }

  /** Gives a proof the chain that leads to it from the founding file. */
  async withWholeChain<T extends Receipt | Answer>(verified: T, signal: Signal): Promise<T> {
    while (this.#lineage.settled < verified.epoch && !signal.aborted) {
      if (this.#surveying === 0) this.#survey(verified.epoch);
      if (this.#surveying === 0) break;
      await this.#surveyWaiters.wait(signal).catch(() => undefined); // The result is valid in any case.
    }
    return withChain(verified, await this.#lineage.encode(verified.epoch, "number" in verified, signal));
  }

  /** Makes a call whose response may have only f+1 signatures. */
  async post(endpoint: Endpoint, path: string, body: object, signal: AbortSignal): Promise<Message> {
    // A write needs no token, but without one, its connection would count as a stranger's, which anybody can oust.
    const to = (await this.#withToken(endpoint)) ?? endpoint;
    const response = await this.#post(to, path, body, signal);

    // The endpoint may have held the response back for as long as it takes to retire and steal those keys.
    await this.reconfirmAt(endpoint, signal);
    return response;
  }

  async askAt(endpoint: Endpoint, question: Question, signal: AbortSignal): Promise<Answer> {
    const at = Date.now();
    return this.answerIn(await this.#prove(endpoint, question, signal), question, "answer", signal, at);
  }

  async receiptAt(endpoint: Endpoint, id: RequestId, signal: AbortSignal): Promise<Receipt> {
    const response = await this.#prove(endpoint, newQuestion(Subject.RECEIPT, id.client, id.number), signal);
    return this.receiptIn(response, id, signal);
  }

  /** Verifies an answer. `askedAt` is when the question's nonce was sent, provided that it is a fresh one. */
  async answerIn(
    response: Message,
    question: Question,
    field: string,
    signal: Signal,
    askedAt?: number,
  ): Promise<Answer> {
    const { members, document } = await this.#open(response, field, signal);
    const answer = await checkAnswer(members, document, question, this.name);
    if (askedAt !== undefined && answer.signers.length >= quorum(members.voters) && answer.epoch >= this.#epoch) {
      // The answer to a long poll must not replace a more recent confirmation.
      const superseded = this.confirmed && answer.epoch === this.#confirmed.epoch && askedAt < this.#confirmed.at;
      if (!superseded) this.#confirmed = { epoch: answer.epoch, at: askedAt };
    }
    return this.#accept(answer, members);
  }

  async receiptIn(response: Message, { client, number }: RequestId, signal: Signal): Promise<Receipt> {
    const { members, document } = await this.#open(response, "receipt", signal);
    // This comes first, because the client id would be hashed for every signature, however long it is.
    const named = document.string("client") === client && document.uint("number") === number;
    check(named, "the receipt is for another request");

    return this.#accept(await checkReceipt(members, document), members);
  }

  get #epoch(): number {
    return Math.max(this.members.epoch, this.#confirmed.epoch);
  }

  /** Reports whether a quorum has confirmed the members shortly before a time, or since. */
  #wasConfirmed(time: number): boolean {
    // This is the wall clock, because the monotonic one may stand still while the machine sleeps.
    const { at } = this.#confirmed;
    return at > time - CONFIRMATION_LIFETIME && at < Date.now() + CONFIRMATION_LIFETIME;
  }

  /** Returns the document in a field of a response, and the members that must have signed it. */
  async #open(response: Message, field: string, signal: Signal) {
    check(response.has(field), `the response has no ${field}`);
    const document = response.message(field);
    const signers = document.messages("signatures").map((signature) => signature.uint("replica"));
    check(new Set(signers).size === signers.length, `the ${field} repeats a signer`); // Invalid ones are expensive.

    const epoch = document.uint("epoch");
    if (epoch > this.members.epoch) {
      for (const { size, proofs } of chainSteps(document.string("chain"))) {
        await this.#pacer.run(size, signal, () => this.#follow(proofs, epoch));
      }
    }
    check(epoch >= this.#epoch, `the ${field} is from epoch ${epoch}, but epoch ${this.#epoch} has begun`);
    return { members: this.members, document };
  }

  /** Adopts what a part of a chain proves, so that an attempt which runs out of time has not been in vain. */
  async #follow(proofs: readonly Uint8Array[], epoch: number): Promise<void> {
    const reached = await this.members.follow(proofs, epoch);
    if (reached.epoch > this.members.epoch) this.#adopt(reached);
  }

  #accept<T extends Receipt | Answer>(verified: T, signers: Members): T {
    check(signers === this.members, "the members have changed in the meantime");
    // An epoch without a proof, as after a seal, may have retired keys that we count. Only a quorum can tell.
    if (verified.epoch > this.#epoch) {
      this.#confirmed.at = -Infinity;
      throw new VerificationError(`the proof of epoch ${verified.epoch} is missing`);
    }

    this.reach(verified.epoch, verified.batch);
    return verified;
  }

  #adopt(members: Members): void {
    const [file, settings] = [this.options.config, members.chain.at(-1)?.epoch.settings];
    this.members = members;
    this.config = {
      ...file,
      epoch: members.epoch,
      replicas: members.replicas,
      rulesVersion: Math.max(Number(settings?.get("rules_version") ?? 0), this.config.rulesVersion ?? 0),
    };
    if (this.direct) this.#endpoints = this.#replicaEndpoints();
    this.#lineage.advance(members);
    this.#reconfirming.clear();

    if (this.#outdated) return;
    this.#outdated = members.outdates(file);
    if (this.#outdated) {
      console.warn(
        `pbft-client: the configuration file is out of date, and may not work after a restart, because ` +
          `${this.#outdated}; get a fresh copy of pbft.yaml from an operator whom you trust, but keep the founding ` +
          `file, which audits need`,
      );
    }
  }

  #post(endpoint: Endpoint, path: string, body: object, signal: AbortSignal): Promise<Message> {
    const known = Math.max(this.members.epoch, this.#lineage.settled);
    return this.transport.post(endpoint, path, JSON.stringify({ proofs_after: known, ...body }), signal);
  }

  /** Returns undefined for a relay, which must not get a token that it could use for other questions. */
  async #withToken(endpoint: Endpoint): Promise<Endpoint | undefined> {
    return endpoint.key ? this.#tokens?.authorize(endpoint.url, endpoint.key) : undefined;
  }

  async #prove(endpoint: Endpoint, question: Question, signal: AbortSignal, more = {}): Promise<Message> {
    const pinned = await this.#withToken(endpoint);
    const signer = pinned ? undefined : this.options.key;
    const to = pinned ?? endpoint;

    const body = { ...(await encodeQuestion(question, this.members.cluster, signer)), ...more };
    try {
      if (SIGNED_BY_A_QUORUM.includes(question.subject)) return await this.#post(to, "/v1/prove", body, signal);
      return await this.post(to, "/v1/prove", body, signal);
    } catch (error) {
      throw explainTooOld(error, question.subject, { direct: this.direct });
    }
  }

  /** Asks for the numbers of the empty client id. Every key may do so, and no write interferes with the answer. */
  async #probe(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    const [question, at, began] = [newQuestion(Subject.NUMBERS, ""), Date.now(), performance.now()];
    const progress = this.#progress;
    const response = await this.#prove(endpoint, question, signal, { proofs_after: this.#lineage.settled });
    const duration = performance.now() - began;
    const { epoch, batch } = await this.answerIn(response, question, "answer", signal, at);

    // Every quorum includes a replica that has the batch, unless a seal has lost it. That seal has also used the
    // epoch's number again, which happens if no survivor knew of the epoch.
    const document = response.message("answer");
    const lost = document.messages("signatures").every((signature) => signature.uint("n") < progress.batch);
    if (lost && this.#progress === progress) this.#progress = { epoch, batch };

    if (!this.#endpoints.map(idOf).includes(idOf(endpoint))) return;
    this.#ranking.probed(endpoint, duration);
    if (this.#lineage.settled < epoch) {
      await this.#lineage.hear(nameOf(endpoint), epoch, document.string("chain"), signal);
    }
  }

  /** A stranger may be the replica's successor. It gets only a harmless question, so that it can prove that. */
  async #meetStranger({ url }: Endpoint, error: UnexpectedKeyError, signal: AbortSignal): Promise<void> {
    try {
      await this.#probe({ url }, signal);
    } catch (cause) {
      const message = `${error.message}, and is not a proven successor: ${describe(cause)}`;
      const foreign = isRefusal(cause, "UNAUTHENTICATED") || cause instanceof UnknownSignersError;
      throw foreign ? new UnknownSignersError(message) : new UnexpectedKeyError(message);
    }
  }

  async #askForMembers(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    await this.#reports.fetch(endpoint, signal).catch(() => undefined); // The unknown signers are the error to report.
    const reported = this.#reports.news(this.members, this.#epoch);
    if (reported) this.#adopt(reported);
  }

  async #awaitContact(firstCalls: Waiters, signal: Signal, { trip }: Policy): Promise<void> {
    if (trip) trip.report = () => NO_CONTACT;
    const timer = setTimeout(() => this.#startFirstCalls(), FIRST_CONTACT);
    try {
      await firstCalls.wait(signal);
    } catch {
      throw unavailable(signal, NO_CONTACT);
    } finally {
      clearTimeout(timer);
    }
  }

  #startFirstCalls(): void {
    this.#firstCalls?.wakeAll();
    this.#firstCalls = undefined;
  }

  /** Makes the connection for a probe. The first one to be ready goes to the waiting calls instead. */
  async #greet(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    await this.transport.open?.(endpoint, signal);
    if (!this.#firstCalls) return;

    this.#ranking.connectedFirst(endpoint);
    this.#startFirstCalls();
    await this.transport.open?.(endpoint, signal);
  }

  /** Begins to probe all endpoints, for their distances and their chains, at most once for each epoch. */
  #survey(epoch: number): void {
    if (this.#surveyed >= epoch) return;
    this.#surveyed = epoch;
    for (const endpoint of this.#ranking.order(this.#endpoints)) {
      this.#surveying++;
      const probe = async (signal: AbortSignal) => {
        if (this.#firstCalls) await this.#greet(endpoint, signal);
        await this.#probe(endpoint, signal);
      };
      void this.#chore(probe).then(() => {
        if (--this.#surveying === 0) this.#startFirstCalls();
        this.#surveyWaiters.wakeAll();
      });
    }
  }

  /** The timer must neither keep Node.js from exiting, nor a client that the program has dropped from being freed. */
  static #refreshLater(weakly: WeakRef<Cluster>, turn: number): void {
    const refresh = async () => {
      const cluster = weakly.deref();
      if (!cluster || cluster.#closing.aborted) return;
      await cluster.#refresh(turn);
      Cluster.#refreshLater(weakly, turn + 1);
    };
    setTimeout(() => void refresh(), REFRESH_INTERVAL).unref?.();
  }

  /** Probes the replicas in turn. An idle client could otherwise lose a cluster whose addresses all change. */
  async #refresh(turn: number): Promise<void> {
    this.#survey(0);
    const endpoint = this.#endpoints[turn % this.#endpoints.length];
    const answered = endpoint && (await this.#chore((signal) => this.#probe(endpoint, signal)));
    if (!answered && !this.confirmed) await this.#chore((signal) => this.confirm(signal));
  }

  /** Does work in the background, and reports whether it has succeeded. A lasting failure will show in a call. */
  async #chore(work: (signal: AbortSignal) => Promise<void>): Promise<boolean> {
    if (this.#closing.aborted) return false;
    try {
      // The signal is also aborted at the end, which returns the room that the responses have taken.
      await within(PROBE_TIMEOUT, this.#closing, (limited) => work(toAbortSignal(limited)));
      return true;
    } catch {
      return false;
    }
  }

  /** Lists each voter under its address in the file, which may be a tunnel, and under the one on record. */
  #replicaEndpoints(): Endpoint[] {
    const urlOf = ({ host, port }: Replica) => `https://${host.includes(":") ? `[${host}]` : host}:${port}`;
    return this.members.replicas.flatMap((replica, i) => {
      if (!replica?.votes) return [];
      const urls = new Set([this.options.config.replicas[i] ?? replica, replica].map(urlOf));
      return Array.from(urls, (url) => ({ url, key: replica.key }));
    });
  }
}
