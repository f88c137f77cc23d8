// Bounds what a client holds of the responses from one address, however many of them arrive at once.

import { concat } from "./encoding.js";
import { check } from "./errors.js";
import { Waiters } from "./gate.js";

/** Each attempt may receive this much without waiting, so small responses never queue behind large ones. */
export const FREE = 64 << 10;
/** Beyond that, the attempts at an address share this much. */
export const POOL = 32 << 20;
/** One of them at a time may leave the pool and receive this much, so that one can always end. */
export const MAX_RESPONSE = 96 << 20;
// A piece takes as long to read as thousands of bytes, so beyond the first few they must be rare.
const FREE_PIECES = 1024;
const BYTES_PER_PIECE = 256;

class Account {
  pooled = 0;
  /** The share that has left the pool. */
  outsider: Share | undefined;
  readonly freed = new Waiters();
}

/** What one attempt has received. It is charged until the attempt ends, since it may be unverified until then. */
export class Share {
  #size = 0;
  #pooled = 0;

  constructor(
    readonly account: Account,
    readonly signal: AbortSignal,
  ) {}

  get large(): boolean {
    return this.#size > FREE;
  }

  /** Returns the whole of a body. While there is no room, nothing is read, which holds the sender up. */
  async receive(body: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    for await (const piece of body) {
      check(pieces.length < FREE_PIECES + this.#size / BYTES_PER_PIECE, "the response comes in too many pieces");
      await this.#add(piece.length);
      pieces.push(new Uint8Array(piece)); // The piece may be a small part of a large buffer, which it would keep.
    }
    return concat(pieces);
  }

  async #add(size: number): Promise<void> {
    const { account, signal } = this;
    const wasLarge = this.large;
    this.#size += size;
    check(this.#size <= MAX_RESPONSE, `the response exceeds the limit of ${MAX_RESPONSE} bytes`);
    if (!this.large) return;

    if (!wasLarge) signal.addEventListener("abort", () => this.#end());
    for (;;) {
      check(!signal.aborted, "the response is no longer needed");
      const lacking = this.#size - FREE - this.#pooled;
      if (lacking <= 0 || account.outsider === this) return;

      if (account.pooled + lacking <= POOL) {
        account.pooled += lacking;
        this.#pooled += lacking;
      } else if (!account.outsider) {
        account.outsider = this;
        this.#leavePool();
      } else {
        await account.freed.wait(signal);
      }
    }
  }

  #end(): void {
    if (this.account.outsider === this) this.account.outsider = undefined;
    this.#leavePool();
  }

  #leavePool(): void {
    this.account.pooled -= this.#pooled;
    this.#pooled = 0;
    this.account.freed.wakeAll();
  }
}

/** The shares of all attempts. Each attempt has a signal of its own, which is aborted when it ends. */
export class Intake {
  readonly #addresses = new Map<string, { account: Account; shares: WeakMap<AbortSignal, Share> }>();

  /** Returns an attempt's share of what an address may send. */
  share(url: string, signal: AbortSignal): Share {
    const address = this.#addresses.get(url) ?? { account: new Account(), shares: new WeakMap<AbortSignal, Share>() };
    this.#addresses.set(url, address);

    const share = address.shares.get(signal) ?? new Share(address.account, signal);
    address.shares.set(signal, share);
    return share;
  }
}
