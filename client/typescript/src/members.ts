// Decides whom to trust, by the rules of docs/internals/epochs.md section 12.2.

import { checkConfig, type Config, MAX_REPLICAS, type Replica } from "./config.js";
import { digest, rawKey, tagged, verify } from "./crypto.js";
import { fromHex, Reader, u32 } from "./encoding.js";
import { check, VerificationError } from "./errors.js";
import type { Message } from "./message.js";
import {
  checkDigests,
  type Epoch,
  merge,
  parseProof,
  peek,
  type Proof,
  replicasOf,
  type Settings,
  splitChain,
} from "./proof.js";

type Replicas = readonly (Replica | null)[];

/** Returns f, the number of faulty replicas that n voters tolerate. */
export const maxFaulty = (n: number) => Math.floor((n - 1) / 3);
export const quorum = (n: number) => Math.floor((n + maxFaulty(n)) / 2) + 1;

const countVoters = (replicas: Replicas) => replicas.filter((replica) => replica?.votes).length;
export const sameKeys = (a: Replicas, b: Replicas) => a.length === b.length && a.every((x, i) => x?.key === b[i]?.key);

/** The replicas that a client trusts, as of an epoch. It is immutable. */
export class Members {
  #votersDigest: Promise<Uint8Array> | undefined;

  private constructor(
    readonly cluster: Uint8Array,
    readonly epoch: number,
    readonly replicas: Replicas,
    /** The proofs that lead here from the configuration. */
    readonly chain: readonly Proof[],
  ) {}

  static of(config: Config): Members {
    return new Members(fromHex(checkConfig(config).clusterId), config.epoch, config.replicas, []);
  }

  get voters(): number {
    return countVoters(this.replicas);
  }

  /** Returns the digest of the voters' indexes and keys, which every answer signs. */
  votersDigest(): Promise<Uint8Array> {
    const voters = () => this.replicas.flatMap((replica, i) => (replica?.votes ? [u32(i), rawKey(replica.key)] : []));
    return (this.#votersDigest ??= digest("voters", this.cluster, ...voters()));
  }

  /** The number of replicas, including those without a vote. */
  get size(): number {
    return this.replicas.filter(Boolean).length;
  }

  /** Returns why a client that starts from a file might not find these members, or the empty string. */
  outdates(file: Config): string {
    const listed = file.replicas.slice(0, this.replicas.length);
    const where = (holds: (replica: Replica, i: number) => boolean) =>
      listed.flatMap((replica, i) => (replica && holds(replica, i) ? [i] : []));

    const retired = where((replica, i) => replica.key !== this.replicas[i]?.key);
    const keys = retired.length === 1 ? "key" : "keys";
    if (retired.length > 0) return `it lists the retired ${keys} of ${nameReplicas(retired)}`;

    const size = listed.filter(Boolean).length;
    const moved = where((replica, i) => this.#hasLeft(i, replica));
    return size - moved.length < quorum(size) ? `it has old addresses for ${nameReplicas(moved)}` : "";
  }

  /** Reports whether a replica has moved from an address. One that the cluster never had may be a tunnel. */
  #hasLeft(index: number, { host, port }: Replica): boolean {
    const now = this.replicas[index];
    if (now?.host === host && now.port === port) return false;

    const lists = (settings?: Settings) =>
      settings?.get(`nodes[${index}].host`) === host && settings.get(`nodes[${index}].port`) === `${port}`;
    return this.chain.some((proof) => lists(proof.original) || lists(proof.before?.settings));
  }

  /** Follows some proofs of a chain towards an epoch. It throws if one is forged. */
  async follow(proofs: Iterable<Uint8Array>, epoch: number): Promise<Members> {
    let reached: Members | undefined;
    for (const encoded of proofs) {
      const from = reached ?? this;
      const { number } = peek(encoded);
      if (from.epoch < number && number <= epoch) reached = await from.#next(parseProof(encoded));
    }
    return reached ?? this;
  }

  /** Like `follow`, but skips an invalid proof, as `pbft verify` does. The signers may be known without it. */
  async followSaved(document: Message): Promise<Members> {
    let reached: Members | undefined;
    for (const encoded of splitChain(new Reader(document.bytes("chain")))) {
      try {
        const proof = parseProof(encoded);
        if (proof.epoch.number <= document.uint("epoch")) reached = await (reached ?? this).#next(proof);
      } catch (error) {
        if (!(error instanceof VerificationError)) throw error;
      }
    }
    return reached ?? this;
  }

  /** Reports whether a proof is signed by the voters that it names itself, which does not make it genuine. */
  async isConsistent(proof: Proof): Promise<boolean> {
    try {
      await checkDigests(this.cluster, proof);
      this.#replicasIn(proof.epoch);
      await this.#checkVotes(proof, this.#replicasIn(proof.before, proof.original));
      return true;
    } catch (error) {
      if (!(error instanceof VerificationError)) throw error;
      return false;
    }
  }

  /** Reports whether a verified proof changes any key or vote. */
  changesVoters(proof: Proof): boolean {
    if (!proof.epoch.settings) return false;
    const [before, after] = [this.#replicasIn(proof.before, proof.original), this.#replicasIn(proof.epoch)];
    return !sameKeys(before, after) || before.some((replica, i) => replica?.votes !== after[i]?.votes);
  }

  /** Returns the valid signatures of a document by replica, and throws if too few are from voters. */
  async signatures(document: Message, needed: number, signed: (signature: Message) => Uint8Array) {
    const list = document.messages("signatures");
    check(list.length <= MAX_REPLICAS, `there are ${list.length} signatures, but at most ${MAX_REPLICAS} replicas`);
    const valid = new Map<number, Message>();
    for (const signature of list) {
      const index = signature.uint("replica");
      const replica = this.replicas[index];
      if (replica && (await verify(replica.key, signed(signature).slice(), signature.bytes("signature")))) {
        valid.set(index, signature);
      }
    }
    const count = [...valid.keys()].filter((i) => this.replicas[i]?.votes).length;
    check(count >= needed, `it has valid signatures from ${count} known voters, but needs ${needed}`);
    return new Map([...valid].sort(([a], [b]) => a - b));
  }

  /** Returns the members after a proof, or these members if the proof does not start from them. */
  async #next(proof: Proof): Promise<Members> {
    if (proof.epoch.number <= this.epoch) return this;
    await checkDigests(this.cluster, proof);
    const before = this.#replicasIn(proof.before, proof.original);
    const after = this.#replicasIn(proof.epoch);

    // A file may list a replica that has no vote yet, so its quorum is that of a cluster with one replica fewer.
    const needed = quorum(this.chain.length > 0 ? this.voters : Math.min(this.size, Math.max(this.size - 1, 4)));
    const known = proof.votes.filter(
      ({ replica: i }) =>
        this.replicas[i] &&
        (this.replicas[i].votes || this.chain.length === 0) &&
        this.replicas[i].key === before[i]?.key,
    );
    // Signatures alone are not enough, because an old proof could lead a new file back to retired keys.
    if (known.length < needed || !(sameKeys(this.replicas, before) || sameKeys(this.replicas, after))) return this;

    await this.#checkVotes(proof, before);
    // Only the last proof can become redundant.
    const chain = [...this.chain.slice(0, -1), ...merge(this.chain.slice(-1), [proof])];
    return new Members(this.cluster, proof.epoch.number, after, chain);
  }

  async #checkVotes(proof: Proof, before: Replicas): Promise<void> {
    check(proof.votes.length >= quorum(countVoters(before)), "a proof has too few votes");
    let previous = -1;
    for (const vote of proof.votes) {
      const replica = before[vote.replica];
      check(vote.replica > previous && replica?.votes, "a proof has a repeated or unknown voter");
      check(vote.incarnation === (proof.before?.incarnations[vote.replica] ?? 1), "a vote has the wrong incarnation");
      check(await verify(replica.key, tagged("ckpt", this.cluster, vote.signed), vote.signature), "a vote is forged");
      previous = vote.replica;
    }
  }

  #replicasIn(epoch: Epoch | undefined, original?: Settings): Replicas {
    const settings = epoch?.settings ?? original;
    const replicas = settings ? replicasOf(settings) : this.replicas;
    check(!epoch || epoch.incarnations.length === replicas.length, "an epoch has the wrong number of replicas");
    return replicas.map((replica, i) => replica && { ...replica, votes: epoch?.incarnations[i] !== 0 });
  }
}

/** Returns a phrase such as "replica 1" or "replicas 0, 1 and 3". */
function nameReplicas(indexes: number[]): string {
  const last = String(indexes.at(-1));
  return indexes.length === 1 ? `replica ${last}` : `replicas ${indexes.slice(0, -1).join(", ")} and ${last}`;
}
