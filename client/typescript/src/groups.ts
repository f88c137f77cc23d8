// Lets concurrent writes share one signature and one signed answer (docs/internals/answers.md, "Groups").

import { type Cluster, FINAL } from "./cluster.js";
import { rawKey, tagged } from "./crypto.js";
import { concat, sized, toBase64, toText } from "./encoding.js";
import { isRefusal, NoProofError } from "./errors.js";
import { Gate, MAX_IN_FLIGHT } from "./gate.js";
import { Gatherer, type Trip } from "./gatherer.js";
import { Group } from "./group_answer.js";
import { type Key, OPERATION } from "./key.js";
import type { Numbers } from "./numbers.js";
import { WRITE_COST } from "./outcome.js";
import { contentOf, type Identity, newSession } from "./request.js";
import type { Receipt } from "./results.js";
import type { Signal } from "./signal.js";
import { type Endpoint, nameOf, NoRouteError } from "./transport.js";

/** Groups need this version of the rules. */
const GROUPS_SINCE = 9;
const MAX_REQUESTS = 256;
const MAX_BYTES = 262_042;
/** Apart from its operation, a request has a number, a kind, a size, a time and an empty URL. */
const REQUEST_OVERHEAD = 8 + 1 + 4 + 8 + 4;
const KEY_OVERHEAD = 40;
// These times are in milliseconds.
/** This outlasts a change of primary. After it, the writes go singly, in case only the group cannot be proved. */
const PATIENCE = 15_000;
/** An endpoint loses its turn for this long if it has needlessly left a write to go alone. */
const PASSED_FOR = 10_000;
/** Sending the same bytes again will not change these. */
const LASTING = [...FINAL, "FAILED_PRECONDITION"];

/** A write that may become part of a group. */
export class Write {
  /** It is set when the write is signed, from when on it may be executed. */
  id: Identity | undefined;
  /** The endpoints that the write's group has called, up to the one that has answered or refused it. */
  asked: readonly Endpoint[] = [];

  constructor(
    readonly number: number,
    readonly op: Uint8Array,
    readonly idempotencyKey: string | undefined,
  ) {}

  get size(): number {
    return REQUEST_OVERHEAD + (this.idempotencyKey === undefined ? 0 : KEY_OVERHEAD) + this.op.length;
  }
}

function refuseProof(this: Receipt): never {
  throw new NoProofError(
    "the write was executed, so do not repeat it, but its result has no proof, because writes share their " +
      `signatures: the client's receipt(${this.number}, { clientId: ${JSON.stringify(this.client)} }) ` +
      "returns it with one; to get a proof with every write, " +
      "create the client with service: false and without groupWrites",
  );
}

/** Makes a receipt's proof throw when it is read. It is not enumerable, so nothing that logs or copies reads it. */
export function withoutProof(receipt: Omit<Receipt, "proof">): Receipt {
  return Object.defineProperty(receipt, "proof", { get: refuseProof, enumerable: false }) as Receipt;
}

interface Sender {
  cluster: Cluster;
  key: Key;
  client: string;
  numbers: Numbers;
}

/** Sends the groups of one client id. It proves only that writes were executed, and never that they were not. */
export class Groups {
  readonly #gatherer: Gatherer<Write, Receipt>;
  /** Writes that go singly have another gate, so they cannot crowd out later groups. */
  readonly #connections = new Gate(() => MAX_IN_FLIGHT);
  /** Until when each endpoint has lost its turn. */
  readonly #passed = new Map<string, number>();

  constructor(readonly sender: Sender) {
    const header = sized(sender.client).length + 8 + 4;
    const limits = { calls: MAX_REQUESTS, bytes: MAX_BYTES - header };
    this.#gatherer = new Gatherer(limits, (writes, trip) => this.#send(writes, trip));
  }

  /** Whether groups are worth trying. They are not while more endpoints have lost their turn than can be faulty. */
  get usable(): boolean {
    const { cluster } = this.sender;
    for (const [name, until] of this.#passed) if (until <= performance.now()) this.#passed.delete(name);
    return (cluster.config.rulesVersion ?? 0) >= GROUPS_SINCE && this.#passed.size < cluster.enoughRefusals;
  }

  /** Returns the receipt of a write, without a proof, or undefined if the write has to be settled alone. */
  submit(write: Write, signal: Signal): Promise<Receipt | undefined> {
    const fits = write.size <= this.#gatherer.limits.bytes;
    return fits && this.usable ? this.#gatherer.join(write, write.size, signal) : Promise.resolve(undefined);
  }

  /** Records that a write has succeeded alone, so there was no good reason to leave it out of its group's answer. */
  passTurn({ asked }: Write): void {
    for (const endpoint of asked) this.#passed.set(nameOf(endpoint), performance.now() + PASSED_FOR);
  }

  /**
   * Signs and delivers a group. The writes get their ids before anything is awaited, because a caller that gives up is
   * told that nothing was sent if its write has none, although the group would still contain it.
   */
  async #send(writes: Write[], trip: Trip): Promise<(Receipt | undefined)[]> {
    const { cluster, client, numbers } = this.sender;
    const session = newSession();
    for (const write of writes) {
      const named = write.idempotencyKey !== undefined && { idempotency_key: write.idempotencyKey };
      write.id = { client, number: write.number, session, since: cluster.executed, ...named };
    }

    const patience = setTimeout(() => trip.abort(), PATIENCE);
    try {
      // The group goes on even if the caller that holds its lowest number gives up.
      return await numbers.hold(writes[0]?.number ?? 0, () => this.#deliver(writes, session, trip));
    } catch (error) {
      if (trip.aborted) return [];
      throw error;
    } finally {
      clearTimeout(patience);
    }
  }

  async #deliver(writes: Write[], session: number, trip: Trip): Promise<(Receipt | undefined)[]> {
    const { cluster, client, numbers } = this.sender;
    const members = [];
    for (const { id, op } of writes) if (id) members.push({ number: id.number, ...(await contentOf(id, op)) });
    const group = new Group(client, session, members);
    const body = await this.#sign(group).catch((error: unknown) => {
      for (const write of writes) write.id = undefined; // Nothing has been sent after all.
      throw error;
    });

    const turns = {
      order: (ranked: readonly Endpoint[]) => [...ranked].sort((a, b) => this.#placeOf(a) - this.#placeOf(b)),
      answered: (asked: readonly Endpoint[]) => writes.forEach((write) => (write.asked = asked)),
    };
    const attempt = (to: Endpoint, signal: AbortSignal) => this.#attempt(group, body, to, signal);
    const call = () => cluster.call(trip, attempt, { cost: WRITE_COST, turns, trip });
    const proved = await this.#connections.enter(trip, call);
    if (!proved) return [];

    const { results, batch, epoch, signers, hint } = proved;
    return writes.map(({ number, op }, i) => {
      const result = results[i];
      if (!result) return undefined;

      numbers.succeed(number, hint);
      const text = toText(result);
      return withoutProof({ client, number, kind: OPERATION, op, result, text, batch, epoch, signers: [...signers] });
    });
  }

  /** Returns the body of the call. */
  async #sign(group: Group): Promise<object> {
    const { cluster, key } = this.sender;
    const encoded = group.encode();
    const signature = await key.sign(tagged("group", cluster.members.cluster, encoded));
    return { group: toBase64(encoded), signature: toBase64(concat([rawKey(key.publicKey), signature])) };
  }

  #placeOf(endpoint: Endpoint): number {
    return this.#passed.get(nameOf(endpoint)) ?? 0;
  }

  /** Returns what an endpoint proves, or undefined if it refuses the group. */
  async #attempt(group: Group, body: object, endpoint: Endpoint, signal: AbortSignal) {
    const { cluster } = this.sender;
    let response;
    try {
      await cluster.reconfirmAt(endpoint, signal);
      response = await cluster.post(endpoint, "/v1/submit_group", body, signal);
    } catch (error) {
      // One refusal is enough, although it proves nothing, because it is always safe to settle the writes singly.
      if (error instanceof NoRouteError || LASTING.some((code) => isRefusal(error, code))) return undefined;
      throw error;
    }

    const { result, epoch, signers } = await cluster.answerIn(response, group.question(), "answer", signal);
    const { batch, results } = await group.executed(cluster.members.cluster, result, response.strings("results"));
    cluster.reach(epoch, batch);
    return { results, batch, epoch, signers, hint: response.uint("next") };
  }
}
