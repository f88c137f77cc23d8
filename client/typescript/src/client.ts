/* eslint-disable prefer-rest-params -- A rest parameter would invite the arguments that checkSurplus refuses. */

import { Subject } from "./answer.js";
import { addTo, type AtomicResult, putExpiring, runAtomically, type Step } from "./atomic.js";
import { Cluster } from "./cluster.js";
import type { Config } from "./config.js";
import { Entries } from "./entries.js";
import { ApplicationError, ConfigError, PbftError } from "./errors.js";
import { type FeedEvent, type Gap, type LogEntry, toEvent, toLogEntry } from "./feed.js";
import { follow, LONG_POLL, Pager } from "./follow.js";
import { type Change, type End, history, HISTORY_TIMEOUT, type Progress } from "./history.js";
import { Gate, MAX_IN_FLIGHT } from "./gate.js";
import {
  checkedKey,
  checkedValue,
  checkStore,
  deleteKey,
  getValue,
  keysAfter,
  putValue,
  type Read,
  type Submit,
  swapValue,
} from "./kv.js";
import type { Line } from "./line.js";
import { type KeysAfter, listKeys } from "./listing.js";
import { type Lock, takeLock } from "./lock.js";
import { type Delete, mirror, type Put, type Reset, type Synced } from "./mirror.js";
import type {
  AddOptions,
  AtomicOptions,
  CallOptions,
  ClientOptions,
  FollowOptions,
  HistoryOptions,
  LockOptions,
  MirrorOptions,
  PageOptions,
  PutOptions,
  SendOptions,
  SubmitOptions,
} from "./options.js";
import { fullestReceipt } from "./outcome.js";
import { checkedRange, MAX_LISTED, type Page, pageOfProgram, pageOfStore } from "./page.js";
import { Backlog, type Place } from "./places.js";
import { Reader } from "./reader.js";
import { NEEDS_KV } from "./reads.js";
import { clientOf } from "./request.js";
import type { Answer, Receipt, SignedRequest } from "./results.js";
import { checkOptions, checkSurplus } from "./safeguards.js";
import { idOf, Service } from "./service.js";
import { SharedReads } from "./shared_reads.js";
import { type Signal, Stopper, toAbortSignal } from "./signal.js";
import { exactText, guardResult } from "./text.js";
import { type Endpoint, fetchTransport, type Transport } from "./transport.js";
import { checkClientId, checkNumber, Writer } from "./writer.js";

const DEFAULT_TIMEOUT = 30_000;
const MAX_TIMER = 2 ** 31 - 1;
/** These options name a write. */
const NAMING = ["idempotencyKey", "number"] as const;

/**
 * A client that believes only what enough replicas have signed. Any number of calls may run at the same time.
 *
 * The calls of the kv application throw a ConfigError if the cluster runs the application log, etcd or program. Only
 * `get`, `list` and `page` also read a program's entries, for which the key needs the right "backup".
 */
export class Client {
  readonly clientId: string;
  readonly #cluster: Cluster;
  readonly #reader: Reader;
  readonly #sharedReads: SharedReads;
  readonly #entries: Entries;
  readonly #writers = new Map<string, Writer>();
  readonly #backlog = new Backlog();
  readonly #calls = new Set<Stopper>();
  readonly #reading = new Gate(() => MAX_IN_FLIGHT);
  readonly #lockLines = new Map<string, Line>();
  #closed = false;

  static {
    // Vue wraps objects in proxies, which lack their private fields, but it leaves those with a tag of their own alone.
    Object.defineProperty(this.prototype, Symbol.toStringTag, { value: "Client" });
  }

  /** Creates a client that calls relays. To call the replicas directly, use `connect` from "pbft-client/node". */
  constructor(options: ClientOptions, transport: Transport = fetchTransport) {
    if (!("subtle" in crypto)) throw new ConfigError("WebCrypto is not available: serve the page over HTTPS");
    if (transport === fetchTransport && !(Array.isArray(options.urls) && options.urls.length > 0)) {
      throw new ConfigError("urls must list at least one relay, and each must begin with http:// or https://");
    }
    if (options.key && typeof options.key.sign !== "function") {
      throw new ConfigError("key must be a Key: pass the text of a key to parseKey");
    }

    this.clientId = options.clientId ?? options.key?.name ?? "";
    if (options.key && !this.clientId) throw new ConfigError("set clientId to the name to which the key was granted");
    checkClientId(this.clientId);

    const service = options.service ?? (options.groupWrites === undefined && !this.clientId.includes("/"));
    this.#cluster = new Cluster({ ...options, service }, this.clientId.replace(/\/.*/s, ""), transport);
    this.#reader = new Reader(this.#cluster, this.#reading, (id) => this.#writer(id));
    this.#sharedReads = new SharedReads(this.#cluster);
    this.#entries = new Entries(this.#cluster, this.#reading);
  }

  /** The latest members that the client has verified. A later client can start from them. */
  get config(): Config {
    return { ...this.#cluster.config };
  }

  /**
   * Has an operation executed exactly once, and returns its receipt.
   *
   * @throws ApplicationError if the result begins with ERROR, or a condition, a min or a cas of kv does not hold.
   * @throws UnknownOutcomeError if it may have been executed. After any other error, this call has not executed it.
   */
  async submit(op: string | Uint8Array, options: SubmitOptions = {}): Promise<Receipt> {
    checkSurplus("submit", arguments, 2);
    const checked = checkOptions("submit", options, ...NAMING);
    return guardResult(this.#submit(checkedValue(op), checked.check ?? true, checked));
  }

  /** Numbers and signs an operation without sending it, so that a program can store the request first. */
  async sign(op: string | Uint8Array, options: SubmitOptions = {}): Promise<SignedRequest> {
    checkSurplus("sign", arguments, 2);
    const { number, idempotencyKey } = checkOptions("sign", options, ...NAMING);
    if (idempotencyKey !== undefined) throw new ConfigError("sign takes no idempotencyKey: use submit");
    return this.#call(options, (signal) => this.#writer().sign(checkedValue(op), number, signal));
  }

  /**
   * Sends a signed request, which may have been sent before, and returns its receipt. It throws the same errors as
   * `submit`, or a NumberTakenError if the request can never be executed.
   */
  async send(request: SignedRequest, options: SendOptions = {}): Promise<Receipt> {
    checkSurplus("send", arguments, 2);
    const { check, signAgain, idempotencyKey } = checkOptions("send", options, "signAgain", "idempotencyKey");
    const writer = this.#writer(clientOf(request));
    if (idempotencyKey !== undefined && idempotencyKey !== request.idempotency_key) {
      throw new ConfigError("send cannot give a request another idempotencyKey than it was signed with: use submit");
    }
    const order = { check: check ?? true, signAgain: !!signAgain };
    return guardResult(this.#call(options, (signal) => writer.send(request, order, signal)));
  }

  /**
   * Returns the current result of a read-only operation.
   *
   * @throws RefusedError with the code FAILED_PRECONDITION if the operation would write.
   * @throws ApplicationError as `submit` does.
   */
  read(op: string | Uint8Array, options: CallOptions = {}): Promise<Answer> {
    const check = options.check ?? true;
    return guardResult(this.#call(options, (signal) => this.#reader.read(checkedValue(op), check, signal)));
  }

  /**
   * Returns the value of a key of kv or of a program as text, or undefined if there is none.
   *
   * @throws TypeError if the value is not UTF-8.
   */
  async get(key: string | Uint8Array, options: CallOptions = {}): Promise<string | undefined> {
    const value = await this.getBytes(key, options);
    return value && exactText(value, "getBytes");
  }

  /** Like `get`, but returns the value's bytes. */
  getBytes(key: string | Uint8Array, options: CallOptions = {}): Promise<Uint8Array | undefined> {
    return this.#call(options, async (signal) => {
      if (this.#entries.needed) return this.#entries.get(checkedKey(key, 0), signal);

      const bytes = checkedKey(key);
      const shared = this.#sharedReads.usable ? await this.#sharedReads.get(bytes, signal) : undefined;
      return shared === undefined ? getValue(this.#storeReader(signal), bytes) : (shared ?? undefined);
    });
  }

  /** Stores a value in the kv application, and throws an ApplicationError if it refuses. */
  async put(key: string | Uint8Array, value: string | Uint8Array, options: PutOptions = {}): Promise<Receipt> {
    checkSurplus("put", arguments, 3);
    const submit = this.#storeWriter(checkOptions("put", options, ...NAMING, "ttlSeconds"));
    const { ttlSeconds } = options;
    return ttlSeconds === undefined ? putValue(submit, key, value) : putExpiring(submit, key, value, ttlSeconds);
  }

  /** Deletes a key of the kv application, and reports whether it existed. */
  async delete(key: string | Uint8Array, options: CallOptions = {}): Promise<boolean> {
    checkSurplus("delete", arguments, 2);
    return deleteKey(this.#storeWriter(checkOptions("delete", options, ...NAMING)), key);
  }

  /**
   * Stores a value in the kv application only if the key's value is `old`, and reports whether it was. If `old` is
   * undefined or null, the key must not exist.
   */
  async cas(
    key: string | Uint8Array,
    old: string | Uint8Array | null | undefined,
    value: string | Uint8Array,
    options: CallOptions = {},
  ): Promise<boolean> {
    checkSurplus("cas", arguments, 4);
    return swapValue(this.#storeWriter(checkOptions("cas", options, ...NAMING)), key, old ?? null, value);
  }

  /**
   * Adds to the decimal integer under a key of the kv application, and returns the sum. An absent key counts as 0. An
   * amount beyond 2^53 must be a bigint or a string.
   *
   * @throws ConditionError if the sum would be lower than `min`.
   */
  async add(key: string | Uint8Array, amount: number | bigint | string, options: AddOptions = {}): Promise<bigint> {
    checkSurplus("add", arguments, 3);
    const submit = this.#storeWriter(checkOptions("add", options, ...NAMING, "min", "ttlSeconds", "fromFloor"));
    return addTo(submit, key, amount, options);
  }

  /**
   * Runs steps in the kv application if all conditions hold. Either all steps take effect or none does. If all steps
   * are gets, this is a read.
   *
   * @throws ConditionError if a condition does not hold, or an add would fall below its min.
   * @throws ApplicationError if the application has refused a step.
   */
  async atomic(steps: readonly Step[], options: AtomicOptions = {}): Promise<AtomicResult> {
    checkSurplus("atomic", arguments, 2);
    return this.#atomic(steps, checkOptions("atomic", options, ...NAMING, "conditions"));
  }

  /**
   * Returns all keys of kv or of a program that have a prefix, in order, as they were at one moment. To limit their
   * number, use `page`.
   *
   * @throws UnavailableError if they need several pages, the cluster keeps changing, and this client cannot mirror.
   */
  list(prefix: string | Uint8Array = "", options: CallOptions = {}): Promise<string[]> {
    return this.#call(options, (signal) => {
      const bytes = checkedKey(prefix, 0);
      const readPage: KeysAfter = (after) =>
        this.#entries.needed
          ? pageOfProgram(this.#entries, { prefix: bytes, after, limit: MAX_LISTED, values: false }, signal)
          : keysAfter(this.#storeReader(signal), bytes, after);
      return listKeys(readPage, new Pager(this.#cluster, (work) => work(signal)), bytes);
    });
  }

  /**
   * Returns up to `limit` keys of kv or of a program that have a prefix and follow `after`, in order. This is a single
   * read, so a large page may end early.
   */
  async page(prefix: string | Uint8Array = "", options: PageOptions = {}): Promise<Page> {
    const checked = checkOptions("page", options, "after", "limit", "values");
    const range = checkedRange(prefix, checked);
    return this.#call(checked, (signal) =>
      this.#entries.needed
        ? pageOfProgram(this.#entries, range, signal)
        : pageOfStore(this.#storeReader(signal), range),
    );
  }

  /**
   * Takes a lock in the kv application, which then renews itself until you release it. Waiters only read while the lock
   * is held. Those of one client get it in order, and different clients in no particular order. A client that has kept
   * it busy for five seconds leaves it free for one. It is not reentrant.
   *
   * @throws LockedError if somebody else holds the lock, and `wait` is false or the timeout has passed.
   */
  async lock(key: string | Uint8Array, options: LockOptions = {}): Promise<Lock> {
    checkSurplus("lock", arguments, 2);
    if (Array.from(arguments).some((argument) => typeof argument === "function")) {
      throw new ConfigError("lock takes no callback: await the lock, do the work, and release it in a finally block");
    }
    const checked = checkOptions("lock", options, "ttlSeconds", "counter", "wait");
    this.#writer(); // A client without a key should not learn that only after a long wait.

    const timeout = this.#cluster.options.timeout ?? DEFAULT_TIMEOUT;
    const call = <T>(options: LockOptions, work: (signal: AbortSignal) => Promise<T>) =>
      this.#call(options, (signal) => work(toAbortSignal(signal)));
    const calls = { atomic: this.#atomic.bind(this), call };
    const store = { config: this.config, clientId: this.clientId, timeout, lines: this.#lockLines, ...calls };
    return takeLock(store, key, checked);
  }

  /** Returns the receipt for an earlier request of this client, or of another client id. */
  receipt(number: number, options: CallOptions & { clientId?: string } = {}): Promise<Receipt> {
    const cluster = this.#cluster;
    const own = cluster.options.service ? idOf(this.clientId, number) : this.clientId;
    const id = { client: options.clientId ?? own, number };
    return this.#call(options, async (signal) => {
      checkClientId(id.client);
      checkNumber(number);
      const attempt = (endpoint: Endpoint, signal: AbortSignal) => cluster.receiptAt(endpoint, id, signal);
      return guardResult(this.#reading.enter(signal, () => fullestReceipt(cluster, signal, attempt)));
    });
  }

  /**
   * Returns a position in both feeds that follows all that this client has seen, and precedes all future items. Like
   * the `resume` of an item, it names its history, as in "12.0@...".
   */
  position(options: CallOptions = {}): Promise<string> {
    return this.#call(options, (signal) => new Pager(this.#cluster, (work) => work(signal)).now());
  }

  /**
   * Yields each event whose topic begins with `topic` exactly once and in order, and waits for more at the end.
   *
   * @throws OtherHistoryError if a restore or a seal has dropped batches that came before `from`, or that were yielded,
   * or if `from` is a plain position that it may have used again.
   */
  events(options: FollowOptions & { topic?: string } = {}): AsyncGenerator<FeedEvent | Gap, void> {
    const { from, topic } = options;
    return this.#iterate(options, (pager) => follow(pager, Subject.EVENTS, from ?? "1.0", toEvent, topic ?? ""));
  }

  /** Like `events`, but yields the executed operations with their results. */
  log(options: FollowOptions = {}): AsyncGenerator<LogEntry | Gap, void> {
    return this.#iterate(options, (pager) => follow(pager, Subject.LOG, options.from ?? "1.0", toLogEntry));
  }

  /**
   * Yields the entries whose keys have a prefix, and then every change to them. This needs the right "backup" or, for
   * kv, any right that allows reading.
   *
   * Apply the items to your copy in order. At each "synced", and only then, the copy equals the state after one batch.
   * The first one reflects every write that was answered before the iteration began. While only other keys change, one
   * for the latest batch follows about once a second, so you can wait for the batch of your own write.
   *
   * To continue a stored copy, pass its last mark as `from`. A fresh copy begins with a "reset", which can also come
   * later, if the changes are no longer available or a restore or a seal has dropped some.
   */
  mirror(
    prefix: string | Uint8Array = "",
    options: MirrorOptions = {},
  ): AsyncGenerator<Reset | Put | Delete | Synced, void> {
    return this.#iterate(options, (pager) => mirror(pager, prefix, options.from ?? ""));
  }

  /**
   * Yields the changes of an entry with their authors, oldest first, and then an "end". This needs the right "history"
   * and, for a program, also "backup". A "gap" stands for batches whose changes are unknown. A long search yields a
   * "progress" about once a second.
   */
  history(key: string | Uint8Array, options: HistoryOptions = {}): AsyncGenerator<Change | Gap | Progress | End, void> {
    const limits = { ...options, timeout: options.timeout ?? HISTORY_TIMEOUT };
    return this.#iterate(limits, (pager) => history(pager, key, options.from ?? ""));
  }

  /** Ends all calls and iterations, and closes the connections. Locks are not released, but left to expire. */
  close(): void {
    this.#closed = true;
    for (const call of this.#calls) call.abort(new PbftError("the client is closed"));
    this.#cluster.close();
  }

  /** Yields the items of some pages, until the caller's signal or `close` ends the iteration. */
  async *#iterate<T>(options: FollowOptions, pages: (pager: Pager) => AsyncIterable<T[]>): AsyncGenerator<T, void> {
    const limits = { signal: options.signal, timeout: (options.timeout ?? Infinity) + LONG_POLL };
    const ended = () => this.#closed || options.signal?.aborted;
    const pager = new Pager(this.#cluster, (work) => this.#call(limits, work));

    try {
      for await (const page of pages(pager)) {
        for (const item of page) {
          if (ended()) return;
          yield item;
        }
      }
    } catch (error) {
      if (!ended()) throw error;
    }
  }

  #atomic(steps: readonly Step[], options: AtomicOptions, place?: Place): Promise<AtomicResult> {
    const read: Read = (op) => this.#call(options, (signal) => this.#storeReader(signal)(op));
    return runAtomically(read, this.#storeWriter(options, place), steps, options.conditions ?? []);
  }

  /** Only another application takes a read of kv for a write, so the advice to submit it would not help. */
  #storeReader(signal: Signal): Read {
    return (op) => {
      checkStore(this.#cluster.config.stateMachine);
      return this.#reader.read(op, false, signal, NEEDS_KV);
    };
  }

  /** Returns a function that submits operations of kv with options that have been checked. */
  #storeWriter(options: SubmitOptions, place?: Place): Submit {
    return async (op) => {
      checkStore(this.#cluster.config.stateMachine);
      try {
        return await this.#submit(op, true, options, place); // The check also notices a lost result.
      } catch (error) {
        if (error instanceof ApplicationError) return error.outcome as Receipt;
        throw error;
      }
    };
  }

  #submit(op: Uint8Array, check: boolean, options: SubmitOptions, place: Place = "inTurn"): Promise<Receipt> {
    const { number, idempotencyKey } = options;
    const { service, groupWrites } = this.#cluster.options;
    const order = { check, idempotencyKey, mayGroup: !!(service || groupWrites), renewal: place === "first" };
    return this.#call(options, async (signal) => {
      const write = () => this.#writer().submit(op, number, order, signal);
      if (place === "last") await this.#backlog.awaitEarlier(signal);
      return place === "inTurn" ? this.#backlog.including(write) : write();
    });
  }

  #writer(id = this.clientId): Writer {
    const { key, service } = this.#cluster.options;
    if (!key) throw new ConfigError("a client needs a key to submit requests");
    const known = this.#writers.get(id);
    if (known) return known;

    const writer = new Writer(this.#cluster, key, id);
    if (service && id === this.clientId) writer.service = new Service(this.#cluster, writer, (id) => this.#writer(id));
    this.#writers.set(id, writer);
    return writer;
  }

  /** Runs work with a signal that is aborted by the timeout, by the caller, and by `close`. */
  async #call<T>({ timeout, signal }: CallOptions, work: (signal: Signal) => Promise<T>): Promise<T> {
    const call = new Stopper();
    const limit = timeout ?? this.#cluster.options.timeout ?? DEFAULT_TIMEOUT;
    const cancel = () => call.abort(signal?.reason);
    const expire = () => call.abort(new Error(`there was no verified answer within ${limit} ms`));
    const timer = limit <= MAX_TIMER ? setTimeout(expire, limit) : undefined;
    signal?.addEventListener("abort", cancel);
    if (signal?.aborted) cancel();
    if (this.#closed) call.abort(new PbftError("the client is closed"));
    this.#calls.add(call);
    try {
      return await work(call);
    } finally {
      this.#calls.delete(call);
      signal?.removeEventListener("abort", cancel);
      clearTimeout(timer);
    }
  }
}
