// Signs requests, as docs/reference/signing.md defines it, and examines those that a program has stored.

import { digest, keyFromRaw, rawKey, tagged, verify } from "./crypto.js";
import { concat, fromBase64, sized, toBase64, toBytes, toHex, u32, u64, u8 } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { type Key, OPERATION } from "./key.js";
import type { SignedRequest } from "./results.js";

const NO_TIME_OR_URL = concat([u64(0x7ff8000000000001n), sized("")]);
/** A request's signature begins with the signer's public key. */
const KEY_SIZE = 32;
/** An operation is signed with this kind if it has an idempotency key. */
const KEYED = 5;

export type Identity = Pick<SignedRequest, "client" | "number" | "session" | "since" | "idempotency_key">;

/** A request's kind and operation as they are signed, which includes any idempotency key. */
export interface Content {
  readonly kind: number;
  readonly signedOp: Uint8Array;
}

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

export function newSession(): number {
  return crypto.getRandomValues(new Uint32Array(1))[0] || 1;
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
  const request = encodeRequest(id.number, await contentOf(id, op, kind));
  return tagged("group", cluster, sized(id.client), session.bytes, u32(1), ...request);
}

export async function contentOf(id: Identity, op: Uint8Array, kind = OPERATION): Promise<Content> {
  const key = id.idempotency_key;
  if (key === undefined) return { kind, signedOp: op };
  return { kind: KEYED, signedOp: concat([await keyDigest(key), u64(id.since ?? 0), op]) };
}

/** Returns the fields that stand for a request in the signed bytes of its group. */
export function encodeRequest(number: number, { kind, signedOp }: Content): Uint8Array[] {
  return [u64(number), u8(kind), u32(signedOp.length), signedOp, NO_TIME_OR_URL];
}
