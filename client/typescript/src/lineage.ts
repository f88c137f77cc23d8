// Collects the whole chain of proofs, so that the founding file verifies whatever the client saves.

import { toBase64 } from "./encoding.js";
import { VerificationError } from "./errors.js";
import { Gate } from "./gate.js";
import { maxFaulty, type Members, quorum } from "./members.js";
import type { Pacer } from "./pacer.js";
import { chainSteps, encodeChain, isComplete, merge, parseProof, peek, type Proof } from "./proof.js";
import type { Signal } from "./signal.js";

/** Even a call whose time has run out gets this many milliseconds to check the proofs for its result. */
const GRACE = 1000;

/** A proof that is not confirmed. It stays encoded, because decoding can make it ten times as large. */
interface Claim {
  /** The proof's state, in base64. It commits to everything in the proof but the votes. */
  state: string;
  encoded: Uint8Array;
}

/** Runs work with a signal that is aborted a little later than the given one. */
async function withGrace<T>(signal: Signal, work: (signal: Signal) => Promise<T>): Promise<T> {
  const later = new AbortController();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const expire = () => (timer = setTimeout(() => later.abort(), GRACE));
  if (signal.aborted) expire();
  signal.addEventListener("abort", expire);
  try {
    return await work(later.signal);
  } finally {
    signal.removeEventListener("abort", expire);
    clearTimeout(timer);
  }
}

/**
 * The proofs from the cluster's first epoch onwards. They are only passed on, and never decide whom to trust.
 *
 * A client cannot verify the proofs that precede its configuration, and a faulty replica could invent some to spoil a
 * receipt. Each must therefore come from f+1 voters, or from a majority of the relays.
 */
export class Lineage {
  /** There is nothing more to learn about the epochs up to this one. */
  settled = 0;
  #chain: readonly Proof[] = [];
  #members: Members;
  /** Each source has at most one claim for each epoch that has really begun. */
  readonly #shown = new Map<string, { epoch: number; claims: Map<number, Claim> }>();
  readonly #encoded = new Map<string, string>();
  /** Concurrent calls must not each check the same proofs. */
  readonly #checking = new Gate(() => 1);

  constructor(
    members: Members,
    readonly relays: number,
    readonly pacer: Pacer,
  ) {
    this.#members = members;
  }

  /** Adds the proofs that the client has followed. */
  advance(members: Members): void {
    this.#members = members;
    this.#shown.clear(); // Their sources may have been retired.
    this.#add(members.chain);
  }

  /** Records the chain, in base64, that a voter or a relay has shown along with a verified answer. */
  async hear(source: string, epoch: number, chain: string, signal: Signal): Promise<void> {
    const members = this.#members;
    const claims = new Map<number, Claim>();
    const note = (encoded: Uint8Array) => {
      const { number, state } = peek(encoded);
      if (number <= epoch) claims.set(number, { state: toBase64(state), encoded });
    };

    for (const { size, proofs } of chainSteps(chain)) await this.pacer.run(size, signal, () => proofs.forEach(note));
    if (members !== this.#members) return; // The source may have been retired in the meantime.
    this.#shown.set(source, { epoch, claims });
    this.#encoded.clear();

    await this.#checking.enter(signal, () => this.#review(epoch, signal));
  }

  /** Returns the chain up to an epoch, in base64. A receipt needs only the changes of keys and voters. */
  async encode(epoch: number, abridged: boolean, signal: Signal): Promise<string> {
    const id = `${epoch} ${abridged}`;
    const unconfirmed: Proof[] = [];
    const complete = async (signal: Signal) => {
      if (this.#encoded.has(id)) return;

      await this.#review(epoch, signal); // A probe may have run out of time for this.
      // If too few endpoints can be reached, their word is better than no chain at all.
      if (this.#shown.size < this.#weakQuorum) await this.#collect(this.#shown.size, unconfirmed, signal);
      this.#encoded.set(id, this.#encode(unconfirmed, epoch, abridged));
    };

    if (!this.#encoded.has(id)) {
      await withGrace(signal, (later) => this.#checking.enter(later, () => complete(later))).catch((error: unknown) => {
        if (!signal.aborted) throw error; // Running out of time is no error: the result is valid in any case.
      });
    }
    return this.#encoded.get(id) ?? this.#encode(unconfirmed, epoch, abridged);
  }

  #encode(unconfirmed: readonly Proof[], epoch: number, abridged: boolean): string {
    const chain = merge(this.#chain, unconfirmed).filter(
      (proof) => proof.epoch.number <= epoch && (!abridged || this.#members.changesVoters(proof)),
    );
    return chain.length > 0 ? toBase64(encodeChain(chain)) : "";
  }

  get #weakQuorum(): number {
    return (this.relays ? Math.floor(this.relays / 2) : maxFaulty(this.#members.voters)) + 1;
  }

  /** Extends the chain by what enough sources have shown, and notes if there is no more to learn up to an epoch. */
  async #review(epoch: number, signal: Signal): Promise<void> {
    const agreed: Proof[] = [];
    try {
      await this.#collect(this.#weakQuorum, agreed, signal);
    } finally {
      // If the time runs out in a long chain, the next call need not check these proofs again.
      if (agreed.length > 0) this.#add(agreed);
    }

    if (this.#isExhausted(epoch)) this.settled = Math.max(this.settled, epoch);
  }

  /**
   * Reports whether a quorum, or every relay, has reached an epoch without showing a proof that the chain lacks. The
   * chain may still have a gap, if the cluster has been sealed, or if no replica has kept its beginning.
   */
  #isExhausted(epoch: number): boolean {
    const known = new Set(this.#chain.map((proof) => toBase64(proof.state.encoded)));
    const current = [...this.#shown.values()].filter((shown) => shown.epoch >= epoch);
    const withoutNews = current.filter(({ claims }) => [...claims.values()].every(({ state }) => known.has(state)));
    return withoutNews.length >= (this.relays || quorum(this.#members.voters));
  }

  /** Appends the new proofs that enough sources have shown to a list. */
  async #collect(needed: number, agreed: Proof[], signal: Signal): Promise<void> {
    const known = new Set(this.#chain.map((proof) => proof.epoch.number));
    const sources = Array.from(this.#shown.values(), ({ claims }) => claims);
    for (const [number, { state, encoded }] of sources.flatMap((claims) => [...claims])) {
      if (known.has(number) || sources.filter((other) => other.get(number)?.state === state).length < needed) continue;

      const proof = await this.pacer.run(encoded.length, signal, () => this.#decode(encoded));
      if (proof) {
        known.add(number);
        agreed.push(proof);
      }
    }
  }

  /** Returns a proof, unless it is malformed or inconsistent. */
  async #decode(encoded: Uint8Array): Promise<Proof | undefined> {
    try {
      const proof = parseProof(encoded);
      return (await this.#members.isConsistent(proof)) ? proof : undefined;
    } catch (error) {
      if (!(error instanceof VerificationError)) throw error;
      return undefined;
    }
  }

  #add(proofs: readonly Proof[]): void {
    this.#chain = merge(this.#chain, proofs);
    this.#encoded.clear();
    if (isComplete(this.#chain)) this.settled = Math.max(this.settled, this.#chain.at(-1)?.epoch.number ?? 0);
  }
}
