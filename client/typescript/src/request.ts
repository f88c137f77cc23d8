// Signs requests, as docs/signing.md defines it, and examines those that a program has stored.

import { digest, keyFromRaw, rawKey, tagged, verify } from "./crypto.js";
import { concat, fromBase64, sized, toBase64, toBytes, toHex, u32, u64, u8 } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { type Key, OPERATION } from "./key.js";
import type { SignedRequest } from "./results.js";

const NO_CLIENT_TIME = 0x7ff8000000000001n;
/** A request's signature begins with the signer's public key. */
const KEY_SIZE = 32;
/** An operation is signed with this kind if it has an idempotency key. */
const KEYED = 5;

type Identity = Pick<SignedRequest, "client" | "number" | "session" | "since" | "idempotency_key">;

/** The session under which a request is executed. */
export interface Session {
  readonly bytes: Uint8Array;
  /** Whether it tells equal operations apart. */
  readonly unique: boolean;
}

/** Returns the client id of a request that the caller has supplied, after checking its fields. */
export function clientOf(request: SignedRequest): string {
  const missing = ["client", "number", "op", "signature"].find((name) => !(name in Object(request)));
  if (missing) throw new ConfigError(`a request must be an object with the field "${missing}", as sign returns it`);

  for (const name of ["session", "since"] as const) {
    if (!/^\d{1,20}$/.test(String(request[name] ?? 0))) {
      throw new ConfigError(`the field "${name}" of a request must be a whole number, as sign returns it`);
    }
  }
  return request.client;
}

/** Returns the digest that stands for an idempotency key. It does not depend on the cluster. */
export function keyDigest(idempotencyKey: string): Promise<Uint8Array> {
  return digest("idempotency", new Uint8Array(0), toBytes(idempotencyKey));
}

export async function signedSession(cluster: Uint8Array, id: Identity, op: Uint8Array): Promise<Session> {
  const hashed = await digest("value", cluster, op);
  const derived = BigInt(`0x${toHex(hashed.subarray(0, 8))}`) | (1n << 63n);
  const named = BigInt(id.session ?? 0);

  // Other signers may name the derived session, in full or as JSON shows it, or one of more than 32 bits.
  if ([0n, derived, BigInt.asUintN(53, derived)].includes(named)) return { bytes: u64(derived), unique: false };
  const half = Number(BigInt.asUintN(32, named ^ (named >> 32n)));
  return { bytes: concat([u32(half), hashed.slice(4, 8)]), unique: true };
}

/** Signs a request. The key is no part of its identity, so it stays the same request whichever key signs it. */
export async function signRequest(
  key: Key,
  cluster: Uint8Array,
  id: Identity,
  op: Uint8Array,
  kind = OPERATION,
): Promise<SignedRequest> {
  const signature = await key.sign(await statement(cluster, id, op, kind));
  return { ...id, op: toBase64(op), signature: toBase64(concat([rawKey(key.publicKey), signature])) };
}

/** Reports whether another key has signed a request. That is false if it is damaged, or is for another cluster. */
export async function hasOtherSigner(key: Key, cluster: Uint8Array, request: SignedRequest): Promise<boolean> {
  if (!/^[A-Za-z0-9+/]{128}$/.test(request.signature)) return false;

  const signature = fromBase64(request.signature);
  const signer = keyFromRaw(signature.subarray(0, KEY_SIZE));
  if (signer === key.publicKey) return false;
  return verify(signer, await statement(cluster, request, fromBase64(request.op)), signature.slice(KEY_SIZE));
}

async function statement(
  cluster: Uint8Array,
  id: Identity,
  op: Uint8Array,
  kind = OPERATION,
): Promise<Uint8Array<ArrayBuffer>> {
  const session = await signedSession(cluster, id, op);
  const key = id.idempotency_key;
  const content =
    key === undefined
      ? [u8(kind), sized(op)]
      : [u8(KEYED), sized(concat([await keyDigest(key), u64(id.since ?? 0), op]))];
  const fields = [u64(id.number), ...content, u64(NO_CLIENT_TIME), sized("")];
  return tagged("group", cluster, sized(id.client), session.bytes, u32(1), ...fields);
}
