// Decodes the proof that an epoch began (docs/internals/epochs.md). Members decides whether to believe it.

import { MAX_REPLICAS, type Replica } from "./config.js";
import { digest, isPublicKey } from "./crypto.js";
import { Base64Reader, concat, equal, Reader, sized, toText, u32 } from "./encoding.js";
import { check } from "./errors.js";
import { STEP_BYTES } from "./pacer.js";

const WITH_SETTINGS = 2 ** 31;
const MAX_SETTINGS = 4096;
const MAX_CHAIN_BYTES = 32 << 20;
const MAX_SETTINGS_BYTES = 32768;
const MAX_PROOFS = 65536;
/** The limits on settings and replicas keep every proof below this. */
const MAX_PROOF_BYTES = 128 << 10;
/** Each incarnation is followed by a nonce and a time, which only replicas need. */
const INCARNATION_SIZE = 4 + 8 + 8;

export type Settings = ReadonlyMap<string, string>;

export interface Epoch {
  number: number;
  boundary: number;
  config: Uint8Array;
  /** Each replica's incarnation, which is 0 if it has no vote. */
  incarnations: number[];
  /** The settings, unless they are still those with which the cluster began. */
  settings: Settings | undefined;
  encoded: Uint8Array;
}

export interface Proof {
  /** The previous epoch, unless the cluster began with it. */
  before: Epoch | undefined;
  epoch: Epoch;
  state: ReturnType<typeof readState>;
  votes: ReturnType<typeof readVote>[];
  /** The original settings, if this is the first epoch to change them. */
  original: Settings | undefined;
  encoded: Uint8Array;
}

export function parseProof(encoded: Uint8Array): Proof {
  const r = new Reader(encoded);
  const hasBefore = r.uint(1);
  check(hasBefore <= 1, "the proof of an epoch must begin with 0 or 1");
  const before = hasBefore ? readEpoch(r) : undefined;
  const epoch = readEpoch(r);
  const state = readState(r);
  const votes = r.list(MAX_REPLICAS, () => readVote(r));
  const original = epoch.settings && !before?.settings ? parseSettings(r.sized()) : undefined;
  r.end();
  return { before, epoch, state, votes, original, encoded };
}

/** Returns the epoch that a proof claims to begin, and its state. This skips the settings, which are slow to read. */
export function peek(encoded: Uint8Array): { number: number; state: Uint8Array } {
  const r = new Reader(encoded);
  if (r.uint(1)) skipEpoch(r);
  return { number: skipEpoch(r), state: readState(r).encoded };
}

/** Yields the proofs in the field `chain` of a signed document, without decoding them. */
export function* splitChain(r: Reader): Generator<Uint8Array, void> {
  if (r.size === 0) return;
  check(r.size <= MAX_CHAIN_BYTES, `the chain of proofs exceeds the limit of ${MAX_CHAIN_BYTES} bytes`);
  for (let left = r.count(MAX_PROOFS); left > 0; left--) yield r.sized();
  r.end();
}

/** Yields the proofs of a chain in groups that each make one step of a Pacer, together with the groups' sizes. */
export function* chainSteps(base64: string): Generator<{ size: number; proofs: Uint8Array[] }, void> {
  let step = { size: 0, proofs: [] as Uint8Array[] };
  for (const proof of splitChain(new Base64Reader(base64, MAX_PROOF_BYTES))) {
    step.size += 4 + proof.length;
    step.proofs.push(proof);
    if (step.size >= STEP_BYTES) {
      yield step;
      step = { size: 0, proofs: [] };
    }
  }
  if (step.size > 0) yield step;
}

export function encodeChain(proofs: readonly Proof[]): Uint8Array {
  return concat([u32(proofs.length), ...proofs.map((proof) => sized(proof.encoded))]);
}

/** Adds a chain in base64 to the proof of a receipt or an answer. */
export function withChain<T extends { proof: string }>(verified: T, chain: string): T {
  const copy = { ...verified }; // This builds the proof of an answer.
  copy.proof = `${copy.proof.slice(0, -1)},"chain":"${chain}"}`;
  return copy;
}

/** Adds proofs to a chain. One that changed nothing is kept only at the end, so rejoining cannot make it grow. */
export function merge(chain: readonly Proof[], more: readonly Proof[]): Proof[] {
  const byEpoch = new Map([...more, ...chain].map((proof) => [proof.epoch.number, proof]));
  const proofs = [...byEpoch.values()].sort((a, b) => a.epoch.number - b.epoch.number);
  return proofs.filter((proof) => proof === proofs.at(-1) || !sameTerms(proof.before, proof.epoch));
}

/** Reports whether a chain leads from the cluster's first settings to its last proof without a gap. */
export function isComplete(chain: readonly Proof[]): boolean {
  return chain.every((proof, i) => sameTerms(proof.before, chain[i - 1]?.epoch));
}

/** Reports whether two epochs have the same settings and voters. */
function sameTerms(a: Epoch | undefined, b: Epoch | undefined): boolean {
  if (!a?.settings || !b?.settings) return !a?.settings && !b?.settings;
  return (
    a.settings.size === b.settings.size &&
    [...a.settings].every(([name, value]) => b.settings?.get(name) === value) &&
    a.incarnations.every((n, i) => (n === 0) === (b.incarnations[i] === 0))
  );
}

function readEpoch(r: Reader): Epoch {
  const start = r.offset;
  const [number, boundary, config, count] = [r.uint(8), r.uint(8), r.take(32), r.uint(4)];
  const length = count % WITH_SETTINGS;
  check(length <= MAX_REPLICAS, `an epoch lists ${length} replicas, but at most ${MAX_REPLICAS} are allowed`);
  const incarnations = Array.from({ length }, () => new Reader(r.take(INCARNATION_SIZE)).uint(4));
  const settings = count >= WITH_SETTINGS ? parseSettings(r.sized()) : undefined;
  return { number, boundary, config, incarnations, settings, encoded: r.since(start) };
}

/** Moves past an epoch, and returns its number. */
function skipEpoch(r: Reader): number {
  const number = r.uint(8);
  r.take(8 + 32);
  const count = r.uint(4);
  r.take((count % WITH_SETTINGS) * INCARNATION_SIZE);
  if (count >= WITH_SETTINGS) r.sized();
  return number;
}

function readState(r: Reader) {
  const start = r.offset;
  const [epoch, batch] = [r.uint(8), r.uint(8)];
  r.take(3 * 32 + 8 + 8); // Skip the three roots, the size of the history, and the time.
  return { epoch, batch, config: r.take(32), nextConfig: r.take(32), encoded: r.since(start) };
}

function readVote(r: Reader) {
  const start = r.offset;
  check(r.uint(2) === 1, "a vote has an unknown version");
  const signer = { epoch: r.uint(8), replica: r.uint(2), incarnation: r.uint(4) };
  const claim = { batch: r.uint(8), digest: r.take(32), boundary: r.uint(8) };
  return { ...signer, ...claim, signed: r.since(start), signature: r.take(64) };
}

function parseSettings(encoded: Uint8Array): Settings {
  check(encoded.length <= MAX_SETTINGS_BYTES, `the settings exceed the limit of ${MAX_SETTINGS_BYTES} bytes`);
  const r = new Reader(encoded);
  const pairs = r.list(MAX_SETTINGS, () => [toText(r.sized()), toText(r.sized())] as const);
  r.end();
  const settings = new Map(pairs);
  check(settings.size === pairs.length, "the settings have two values for one name");
  return settings;
}

/** Returns the replicas that some settings list, as if all of them voted. */
export function replicasOf(settings: Settings): (Replica | null)[] {
  const length = Number(settings.get("replicas"));
  check(length >= 1 && length <= MAX_REPLICAS, `the settings must list between 1 and ${MAX_REPLICAS} replicas`);
  return Array.from({ length }, (_, i) => {
    const field = (name: string) => settings.get(`nodes[${i}].${name}`) ?? "";
    if (field("key") === "") return null;
    check(isPublicKey(field("key")), `the settings have an invalid key for replica ${i}`);
    return { key: field("key"), host: field("host"), port: Number(field("port")), votes: true };
  });
}

/** Checks that all votes are for the proof's state, and that this state commits to everything else in the proof. */
export async function checkDigests(cluster: Uint8Array, proof: Proof): Promise<void> {
  const { before, epoch, state, votes, original } = proof;
  const demand = (condition: unknown, problem: string) => {
    check(condition, `the proof of epoch ${epoch.number} ${problem}`);
  };
  const hashesTo = async (data: Uint8Array, hash: Uint8Array) => equal(await digest("config", cluster, data), hash);

  demand(epoch.number === state.epoch + 1 && epoch.boundary === state.batch, "does not follow its state");
  const certified = await digest("ckpt", cluster, state.encoded);
  for (const vote of votes) {
    const atBoundary = vote.epoch === state.epoch && vote.batch === state.batch && vote.boundary === state.batch;
    demand(atBoundary && equal(vote.digest, certified), "has a vote for another state");
  }
  demand(await hashesTo(epoch.encoded, state.nextConfig), "has a state that names a different next epoch");
  demand(!before || (await hashesTo(before.encoded, state.config)), "has a state of a different epoch");
  demand(epoch.settings ?? !before?.settings, "has no settings, although the previous epoch has some");
  if (original) {
    const addresses = replicasOf(original).flatMap((_, i) =>
      ["host", "port", "peer_port"].map((x) => `nodes[${i}].${x}`),
    );
    const agreed = [...original].filter(([name]) => !addresses.includes(name));
    const encoded = concat([u32(agreed.length), ...agreed.flat().map(sized)]);
    demand(await hashesTo(encoded, before?.config ?? state.config), "has the wrong original settings");
  }
}
