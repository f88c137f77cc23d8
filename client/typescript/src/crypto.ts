// Digests and signatures.

import { isSafeKey, verifyCofactored } from "./curve.js";
import { concat, fromBase64, toBase64, toBytes } from "./encoding.js";
import { type Platform, platform } from "./platform.js";

/** This holds the few tags that the code names. */
const prefixes = new Map<string, Uint8Array>();

function prefixOf(tag: string): Uint8Array {
  const prefix = prefixes.get(tag) ?? toBytes(`pbft1/${tag}\0`);
  prefixes.set(tag, prefix);
  return prefix;
}

/** Returns the bytes that are hashed or signed for some fields. */
export function tagged(tag: string, cluster: Uint8Array, ...fields: Uint8Array[]): Uint8Array<ArrayBuffer> {
  return concat([prefixOf(tag), cluster, ...fields]);
}

export function digest(tag: string, cluster: Uint8Array, ...fields: Uint8Array[]): Promise<Uint8Array> {
  return platform.sha256([prefixOf(tag), cluster, ...fields]);
}

/** Reports whether a text is a public key in the one form that pbft.yaml uses, so that keys compare as strings. */
export function isPublicKey(text: string): boolean {
  return /^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/.test(text);
}

/** Returns the 32 bytes of a public key. */
export function rawKey(key: string): Uint8Array<ArrayBuffer> {
  return fromBase64(key).slice(-32);
}

export function keyFromRaw(raw: Uint8Array): string {
  return `MCowBQYDK2VwAyEA${toBase64(raw)}`;
}

const MAX_IMPORTED = 256;
const imported = new Map<string, ReturnType<Platform["verifier"]> | undefined>();

/** Returns the platform's verifier for a key, unless the key is unsafe. */
function importKey(key: string) {
  if (!imported.has(key)) {
    if (imported.size >= MAX_IMPORTED) imported.clear();
    const raw = rawKey(key);
    imported.set(key, isSafeKey(raw) ? platform.verifier(raw) : undefined);
  }
  return imported.get(key);
}

/** Reports whether the replicas would accept a signature. */
export async function verify(key: string, signed: Uint8Array<ArrayBuffer>, signature: Uint8Array): Promise<boolean> {
  const verifier = await importKey(key);
  if (!verifier || signature.length !== 64) return false;
  return (await verifier(signed, signature)) || verifyCofactored(rawKey(key), signed, signature);
}
