// Builds proofs of epochs from parts, which a test can replace. The members of an epoch are a string with one letter
// for each replica's key. A capital letter stands for a replica that has no vote yet.

import type { Config } from "../../src/config.js";
import { tagged } from "../../src/crypto.js";
import { concat, sized, u32, u64, u8 } from "../../src/encoding.js";
import { configOf, digest, ID, keyOf, signAs } from "./fakes.js";

const votes = (name: string) => name === name.toLowerCase();

export interface Parts {
  before: Uint8Array;
  after: Uint8Array;
  state: Uint8Array;
  votes: Uint8Array[];
}

/** Returns a configuration file that says which replicas have no vote. */
export function fileOf(members: string): Config {
  const file = configOf(members.toLowerCase());
  const replicas = file.replicas.map((replica, i) => replica && { ...replica, votes: votes(members.charAt(i)) });
  return { ...file, replicas };
}

function epoch(number: number, members: string): Uint8Array {
  const names = [...members];
  const keys = names.map((name, i) => [`nodes[${i}].key`, keyOf(name.toLowerCase())]);
  const settings = [["replicas", `${names.length}`], ...keys];
  const encoded = concat([u32(settings.length), ...settings.flat().map(sized)]);

  const head = [u64(number), u64(number), new Uint8Array(32), u32(names.length + 2 ** 31)];
  const incarnations = names.flatMap((name) => [u32(votes(name) ? 1 : 0), new Uint8Array(16)]);
  return concat([...head, ...incarnations, sized(encoded)]);
}

/** Returns the parts of the proof that an epoch began. The signers are some of the members before it. */
export function change(number: number, from: string, to: string, signers: string): Parts {
  const before = epoch(number - 1, from);
  const after = epoch(number, to);
  const digests = [digest("config", before), digest("config", after)];
  const state = concat([u64(number - 1), u64(number), new Uint8Array(112), ...digests]);

  const voteOf = (name: string) => {
    const signer = [u8(0), u8(1), u64(number - 1), u8(0), u8(from.indexOf(name)), u32(votes(name) ? 1 : 0)];
    const vote = concat([...signer, u64(number), digest("ckpt", state), u64(number)]);
    return concat([vote, signAs(name.toLowerCase(), tagged("ckpt", ID, vote))]);
  };
  return { before, after, state, votes: [...signers].map(voteOf) };
}

export function assemble({ before, after, state, votes }: Parts): Uint8Array {
  return concat([u8(1), before, after, state, u32(votes.length), ...votes]);
}
