import { type Answer, checkAnswer, encodeQuestion, newQuestion, type Question, Subject } from "./answer.js";
import type { Replica } from "./config.js";
import { check, describe } from "./errors.js";
import { Failover, HedgeBudget, type Plan } from "./failover.js";
import type { SignedRequest } from "./key.js";
import { maxFaulty, Members, quorum } from "./members.js";
import type { ClientOptions } from "./options.js";
import { checkReceipt, type Receipt } from "./receipt.js";
import { type Endpoint, type Transport, UnexpectedKeyError } from "./transport.js";

/** For how many milliseconds a quorum's answer counts as confirming the members. */
const CONFIRMATION_LIFETIME = 5000;
export const PATIENCE = 1000;

/** The codes that asking again will not change. */
const FINAL = [
  "INVALID_ARGUMENT",
  "UNAUTHENTICATED",
  "PERMISSION_DENIED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "DATA_LOSS",
];

interface Policy {
  patience?: number;
  /** Whether the caller will order the question if it cannot be answered as a read. */
  canOrder?: boolean;
}

/** What a client knows about a cluster. Every response is verified here, and updates that knowledge. */
export class Cluster {
  members: Members;
  /** The highest batch that is known to have been executed. */
  executed = 0;
  /** What a quorum last signed. The members can be behind this epoch only if it has the same voters. */
  #confirmed = { epoch: 0, at: -Infinity };
  #preferred = "";
  readonly #hedges = new HedgeBudget();

  constructor(
    readonly options: ClientOptions,
    readonly name: string,
    readonly transport: Transport,
  ) {
    this.members = Members.of(options.config);
  }

  /** Whether a quorum has answered recently. If not, f+1 signatures might come from keys that have been retired. */
  get confirmed(): boolean {
    // The monotonic clock may stand still while the machine sleeps.
    return Math.abs(Date.now() - this.#confirmed.at) < CONFIRMATION_LIFETIME;
  }

  /** Makes attempts until one succeeds. */
  async call<T>(signal: AbortSignal, attempt: Plan<T>["attempt"], policy: Policy = {}): Promise<T> {
    const failover = new Failover({
      endpoints: () => this.#endpoints(),
      patience: policy.patience ?? PATIENCE,
      hedges: this.#hedges,
      refusalsNeeded: (code) => {
        const relays = new Set(this.options.urls).size;
        if (code === "FAILED_PRECONDITION" && policy.canOrder) return relays || maxFaulty(this.members.voters) + 1;
        return FINAL.includes(code) ? relays || quorum(this.members.voters) : Infinity;
      },
      attempt: async (endpoint, signal) => {
        try {
          return await attempt(endpoint, signal);
        } catch (error) {
          if (!signal.aborted) this.options.onFailure?.(endpoint.url, error);
          // A stranger may be the replica's successor. It gets only a harmless question, so that it can prove that.
          if (error instanceof UnexpectedKeyError) {
            await this.#probe({ url: endpoint.url }, signal).catch((cause: unknown) => {
              throw new UnexpectedKeyError(`${error.message}, and is not a proven successor: ${describe(cause)}`);
            });
          }
          throw error;
        }
      },
    });
    const { value, endpoint } = await failover.run(signal);
    this.#preferred = endpoint.url;
    return value;
  }

  ask(signal: AbortSignal, subject: number, op: string | Uint8Array, policy?: Policy): Promise<Answer> {
    const attempt = async (endpoint: Endpoint, signal: AbortSignal) => {
      if (subject === Subject.LOG || subject === Subject.EVENTS) await this.reconfirmAt(endpoint, signal);
      return this.askAt(endpoint, newQuestion(subject, op), signal);
    };
    return this.call(signal, attempt, policy);
  }

  /** Makes the next call begin with another endpoint. */
  rotate(): void {
    const urls = this.#endpoints().map(({ url }) => url);
    if (urls[0] === this.#preferred) this.#preferred = urls[1] ?? "";
  }

  /** Has a quorum confirm the members. */
  confirm(signal: AbortSignal): Promise<Answer> {
    return this.call(signal, (endpoint, signal) => this.#probe(endpoint, signal));
  }

  /** Precedes each attempt that relies on f+1 signatures, since a call may outlast any number of changes. */
  async reconfirmAt(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    if (!this.confirmed) await this.#probe(endpoint, signal);
  }

  /** Submits a request, or looks one up if it has no signature, and returns the receipt for its number. */
  async receiptAt(
    endpoint: Endpoint,
    request: SignedRequest | Pick<SignedRequest, "client" | "number">,
    signal: AbortSignal,
  ): Promise<Receipt> {
    const { members, document } = await ("signature" in request
      ? this.#post(endpoint, "/v1/submit", { ...request, prove: true }, "receipt", signal)
      : this.#prove(endpoint, newQuestion(Subject.RECEIPT, request.client, request.number), "receipt", signal));
    const receipt = await checkReceipt(members, document);
    check(receipt.client === request.client && receipt.number === request.number, "the receipt is for another request");
    this.executed = Math.max(this.executed, receipt.batch);
    return receipt;
  }

  /** Asks for the numbers of the empty client id. Every key may do so, and no write interferes with the answer. */
  #probe(endpoint: Endpoint, signal: AbortSignal): Promise<Answer> {
    return this.askAt(endpoint, newQuestion(Subject.NUMBERS, ""), signal);
  }

  async askAt(endpoint: Endpoint, question: Question, signal: AbortSignal): Promise<Answer> {
    const at = Date.now();
    const { members, document } = await this.#prove(endpoint, question, "answer", signal);
    const answer = await checkAnswer(members, document, question, this.name);
    this.executed = Math.max(this.executed, answer.batch);
    if (answer.signers.length >= quorum(members.voters) && answer.epoch >= this.#confirmed.epoch) {
      this.#confirmed = { epoch: answer.epoch, at };
    }
    return answer;
  }

  async #prove(endpoint: Endpoint, question: Question, field: string, signal: AbortSignal) {
    const body = await encodeQuestion(question, this.members.cluster, this.options.key);
    return this.#post(endpoint, "/v1/prove", body, field, signal);
  }

  /** Returns the document in a field of the response, and the members that must have signed it. */
  async #post(endpoint: Endpoint, path: string, body: object, field: string, signal: AbortSignal) {
    const text = JSON.stringify({ ...body, proofs_after: this.members.epoch });
    const response = await this.transport.post(endpoint, path, text, signal);
    check(response.has(field), `the response has no ${field}`);
    const document = response.message(field);
    const reached = await this.members.follow(document);
    if (reached.epoch > this.members.epoch) this.members = reached;
    const [epoch, latest] = [document.uint("epoch"), Math.max(this.members.epoch, this.#confirmed.epoch)];
    check(epoch >= latest, `the ${field} is from epoch ${epoch}, but epoch ${latest} has begun`);
    // Without its proof, a later epoch may have retired keys that we still count. Only a file cannot know its epoch.
    check(epoch === this.members.epoch || this.members.chain.length === 0, `the proof of epoch ${epoch} is missing`);
    return { members: this.members, document };
  }

  #endpoints(): Endpoint[] {
    const all = this.options.urls?.map((url) => ({ url })) ?? this.#replicaEndpoints();
    const first = Math.max(
      0,
      all.findIndex(({ url }) => url === this.#preferred),
    );
    // An endpoint that withholds proofs must not stay the favourite, or we would never learn of new addresses.
    const start = this.#confirmed.epoch > this.members.epoch ? first + 1 : first;
    return [...all.slice(start), ...all.slice(0, start)];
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
