// Collects the whole chain of proofs, so that the founding file verifies whatever the client saves.

import { toBase64 } from "./encoding.js";
import { maxFaulty, type Members, quorum } from "./members.js";
import { encodeChain, isComplete, merge, type Proof } from "./proof.js";

/** A proof's state commits to everything in it but the votes. */
const stateOf = (proof: Proof) => toBase64(proof.state.encoded);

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
  readonly #shown = new Map<string, { epoch: number; proofs: Map<string, Proof> }>();
  readonly #encoded = new Map<string, Promise<string>>();

  constructor(
    members: Members,
    readonly relays: number,
  ) {
    this.#members = members;
  }

  /** Adds the proofs that the client has followed. */
  advance(members: Members): void {
    this.#members = members;
    this.#shown.clear(); // Their sources may have been retired.
    this.#add(members.chain);
  }

  /** Records the chain that a voter or a relay has shown along with a verified answer. */
  async hear(source: string, epoch: number, proofs: Iterable<Proof>): Promise<void> {
    const relevant = [...proofs].filter((proof) => proof.epoch.number <= epoch);
    this.#shown.set(source, { epoch, proofs: new Map(relevant.map((proof) => [stateOf(proof), proof])) });
    this.#add(await this.#agreed(this.#witnesses));
    const known = new Set(this.#chain.map(stateOf));
    // A chain stays incomplete if the cluster has been sealed, or if no replica has kept its beginning.
    const exhausted = [...this.#shown.values()].filter(
      (shown) => shown.epoch >= epoch && [...shown.proofs.keys()].every((state) => known.has(state)),
    );
    if (exhausted.length >= (this.relays || quorum(this.#members.voters))) this.settled = Math.max(this.settled, epoch);
  }

  /** Returns the chain up to an epoch, in base64. A receipt needs only the changes of keys and voters. */
  encode(epoch: number, abridged: boolean): Promise<string> {
    const id = `${epoch} ${abridged}`;
    const encoded = this.#encoded.get(id) ?? this.#encode(epoch, abridged);
    this.#encoded.set(id, encoded);
    return encoded;
  }

  async #encode(epoch: number, abridged: boolean): Promise<string> {
    // If too few endpoints can be reached, their word is better than no chain at all.
    const unconfirmed = this.#shown.size < this.#witnesses ? await this.#agreed(this.#shown.size) : [];
    const chain = merge(this.#chain, unconfirmed).filter(
      (proof) => proof.epoch.number <= epoch && (!abridged || this.#members.changesVoters(proof)),
    );
    return chain.length > 0 ? toBase64(encodeChain(chain)) : "";
  }

  get #witnesses(): number {
    return (this.relays ? Math.floor(this.relays / 2) : maxFaulty(this.#members.voters)) + 1;
  }

  /** Returns the new proofs that enough sources have shown. */
  async #agreed(needed: number): Promise<Proof[]> {
    const [known, all] = [new Set(this.#chain.map((proof) => proof.epoch.number)), [...this.#shown.values()]];
    const agreed = [];
    for (const [state, proof] of all.flatMap(({ proofs }) => [...proofs])) {
      const witnesses = all.filter(({ proofs }) => proofs.has(state)).length;
      if (!known.has(proof.epoch.number) && witnesses >= needed && (await this.#members.isConsistent(proof))) {
        known.add(proof.epoch.number);
        agreed.push(proof);
      }
    }
    return agreed;
  }

  #add(proofs: readonly Proof[]): void {
    this.#chain = merge(this.#chain, proofs);
    this.#encoded.clear();
    if (isComplete(this.#chain)) this.settled = Math.max(this.settled, this.#chain.at(-1)?.epoch.number ?? 0);
  }
}
