import { type Answer, Subject } from "./answer.js";
import { Cluster, PATIENCE } from "./cluster.js";
import type { Config } from "./config.js";
import { toBytes, toText } from "./encoding.js";
import { ConfigError, RefusedError, UnavailableError, UnknownOutcomeError } from "./errors.js";
import {
  type FeedEvent,
  type Gap,
  type LogEntry,
  PageState,
  parsePage,
  type RawEntry,
  toEvent,
  toLogEntry,
} from "./feed.js";
import type { SignedRequest } from "./key.js";
import type { CallOptions, ClientOptions, FollowOptions, SubmitOptions } from "./options.js";
import { fullestReceipt, isLostNumber } from "./outcome.js";
import type { Receipt } from "./receipt.js";
import { fetchTransport, type Transport } from "./transport.js";
import { checkNumber, Writer } from "./writer.js";

const DEFAULT_TIMEOUT = 30_000;
const MAX_TIMER = 2 ** 31 - 1;
/** How long a replica holds the question for a page while there is nothing new. */
const LONG_POLL = 5000;

/** A client that believes only what enough replicas have signed. Any number of calls may run at the same time. */
export class Client {
  readonly clientId: string;
  readonly #cluster: Cluster;
  readonly #writers = new Map<string, Writer>();
  readonly #calls = new Set<AbortController>();
  #closed = false;

  /** Creates a client that calls relays. To call the replicas directly, use `connect` from "pbft-client/node". */
  constructor(options: ClientOptions, transport: Transport = fetchTransport) {
    if (!("subtle" in crypto)) throw new ConfigError("WebCrypto is not available: serve the page over HTTPS");
    const urls = options.urls?.map((url) => url.replace(/\/+$/, ""));
    if (transport === fetchTransport && !(urls?.length && urls.every((url) => /^https?:\/\//.test(url)))) {
      throw new ConfigError("urls must list at least one relay, and each must begin with http:// or https://");
    }
    this.clientId = options.clientId ?? options.key?.name ?? "";
    if (options.key && !this.clientId) throw new ConfigError("set clientId to the name to which the key was granted");
    this.#cluster = new Cluster({ ...options, urls }, this.clientId.replace(/\/.*/s, ""), transport);
  }

  /** The latest members that the client has verified. A later client can start from them. */
  get config(): Config {
    const { epoch, replicas } = this.#cluster.members;
    return { ...this.#cluster.options.config, epoch, replicas };
  }

  /**
   * Has an operation executed exactly once, and returns its receipt.
   *
   * @throws UnknownOutcomeError if it may have been executed. After any other error, this call has not executed it.
   */
  submit(op: string | Uint8Array, options: SubmitOptions = {}): Promise<Receipt> {
    return this.#call(options, (signal) => this.#writer().submit(toBytes(op), options.number, signal));
  }

  /** Numbers and signs an operation without sending it, so that a program can store the request first. */
  sign(op: string | Uint8Array, options: SubmitOptions = {}): Promise<SignedRequest> {
    return this.#call(options, (signal) => this.#writer().sign(toBytes(op), options.number, signal));
  }

  /** Sends a signed request, which may have been sent before, and returns its receipt. */
  send(request: SignedRequest, options: CallOptions = {}): Promise<Receipt> {
    return this.#call(options, (signal) => this.#writer(request.client).send(request, signal));
  }

  /**
   * Returns the current result of a read-only operation. If the replicas cannot agree on it without ordering it, a
   * client with a key submits it instead, perhaps more than once. So never pass an operation that changes the state.
   */
  read(op: string | Uint8Array, options: CallOptions = {}): Promise<Answer> {
    const bytes = toBytes(op);
    return this.#call(options, async (signal) => {
      try {
        return await this.#cluster.ask(signal, Subject.READ, bytes, { canOrder: !!this.#cluster.options.key });
      } catch (error) {
        if (!(error instanceof RefusedError && error.code === "FAILED_PRECONDITION")) throw error;
        return this.#orderRead(bytes, signal);
      }
    });
  }

  /** Returns the receipt for an earlier request of this client id, or of another one. */
  receipt(number: number, options: CallOptions & { clientId?: string } = {}): Promise<Receipt> {
    const [cluster, id] = [this.#cluster, { client: options.clientId ?? this.clientId, number }];
    return this.#call(options, async (signal) => {
      checkNumber(number);
      return fullestReceipt(cluster, signal, (endpoint, signal) => cluster.receiptAt(endpoint, id, signal));
    });
  }

  /** Returns a position in both feeds that follows all that this client has seen, and precedes all future items. */
  position(options: CallOptions = {}): Promise<string> {
    return this.#call(options, async (signal) => {
      await this.#cluster.confirm(signal);
      return `${this.#cluster.executed + 1}.0`;
    });
  }

  /** Yields each event whose topic begins with `topic` exactly once and in order, and waits for more at the end. */
  async *events(options: FollowOptions & { topic?: string } = {}): AsyncGenerator<FeedEvent | Gap, void> {
    for await (const item of this.#follow(Subject.EVENTS, toEvent, options)) {
      if (item.type === "gap" || item.topic.startsWith(options.topic ?? "")) yield item;
    }
  }

  /** Like `events`, but yields the executed operations with their results. */
  log(options: FollowOptions = {}): AsyncGenerator<LogEntry | Gap, void> {
    return this.#follow(Subject.LOG, toLogEntry, options);
  }

  /** Ends all calls and iterations, and closes the connections. */
  close(): void {
    this.#closed = true;
    for (const call of this.#calls) call.abort(new Error("the client is closed"));
    this.#cluster.transport.close();
  }

  async #orderRead(op: Uint8Array, signal: AbortSignal): Promise<Answer> {
    // A read must not close numbers that the caller chooses or has stored, so it may need an id of its own.
    const shared = !this.#writer().numbers.used;
    const writer = this.#writer(shared ? `${this.#cluster.name}/~reads` : this.clientId);
    for (;;) {
      if (shared) await writer.learnNumbers(signal); // A receipt is fresh only if its number is.
      try {
        const { result, batch, epoch, signers, proof } = await writer.submit(op, undefined, signal);
        if (!result) throw new UnavailableError("the read was ordered, but no endpoint has returned its result");
        return { result, text: toText(result), batch, epoch, signers, proof };
      } catch (error) {
        const cause = error instanceof UnknownOutcomeError ? error.cause : error;
        if (!isLostNumber(cause)) throw cause;
      }
    }
  }

  async *#follow<T>(
    subject: number,
    convert: (entry: RawEntry) => T,
    options: FollowOptions,
  ): AsyncGenerator<T | Gap, void> {
    let position = options.from ?? "1.0";
    if (!/^\d+(\.\d+)?$/.test(position)) throw new ConfigError(`a position must look like "12.3", got "${position}"`);
    const limits = { signal: options.signal, timeout: (options.timeout ?? Infinity) + LONG_POLL };
    const ended = () => this.#closed || options.signal?.aborted;
    const ask = (signal: AbortSignal) =>
      this.#cluster.ask(signal, subject, position, { patience: LONG_POLL + PATIENCE });
    while (!ended()) {
      const { executed } = this.#cluster;
      const answer = await this.#call(limits, ask).catch((error: unknown) => {
        if (!ended()) throw error;
      });
      if (!answer) return;
      const { state, next, entries } = parsePage(answer.result);
      if (parseInt(next) <= executed) this.#cluster.rotate(); // Short pages must not let one replica hold us back.
      if (state === PageState.GAP) yield { type: "gap", position, next };
      for (const entry of entries) if (!ended()) yield convert(entry);
      if (state !== PageState.IDLE) position = next;
    }
  }

  #writer(id = this.clientId): Writer {
    const { key } = this.#cluster.options;
    if (!key) throw new ConfigError("a client needs a key to submit requests");
    const writer = this.#writers.get(id) ?? new Writer(this.#cluster, key, id);
    this.#writers.set(id, writer);
    return writer;
  }

  /** Runs work with a signal that is aborted by the timeout, by the caller, and by `close`. */
  async #call<T>({ timeout, signal }: CallOptions, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const call = new AbortController();
    const limit = timeout ?? this.#cluster.options.timeout ?? DEFAULT_TIMEOUT;
    const cancel = () => call.abort(signal?.reason);
    const expire = () => call.abort(new Error(`there was no verified answer within ${limit} ms`));
    const timer = limit <= MAX_TIMER ? setTimeout(expire, limit) : undefined;
    signal?.addEventListener("abort", cancel);
    if (signal?.aborted) cancel();
    if (this.#closed) call.abort(new Error("the client is closed"));
    this.#calls.add(call);
    try {
      return await work(call.signal);
    } finally {
      this.#calls.delete(call);
      signal?.removeEventListener("abort", cancel);
      clearTimeout(timer);
    }
  }
}
