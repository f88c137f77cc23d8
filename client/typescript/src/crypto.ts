// Digests and signatures. WebCrypto provides both, in browsers and in Node.js.

import { concat, fromBase64, toBytes } from "./encoding.js";

/** Returns the bytes that are hashed or signed for some fields. */
export function tagged(tag: string, cluster: Uint8Array, ...fields: Uint8Array[]): Uint8Array<ArrayBuffer> {
  return concat([toBytes(`pbft1/${tag}\0`), cluster, ...fields]);
}

export async function digest(tag: string, cluster: Uint8Array, ...fields: Uint8Array[]): Promise<Uint8Array> {
  return new Uint8Array(await crypto.subtle.digest("SHA-256", tagged(tag, cluster, ...fields)));
}

/** Reports whether a text is a public key in the one form that pbft.yaml uses, so that keys compare as strings. */
export function isPublicKey(text: string): boolean {
  return /^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/.test(text);
}

/** Returns the 32 bytes of a public key. */
export function rawKey(key: string): Uint8Array<ArrayBuffer> {
  return fromBase64(key).slice(-32);
}

export async function verify(key: string, signed: Uint8Array<ArrayBuffer>, signature: Uint8Array): Promise<boolean> {
  const imported = await crypto.subtle.importKey("raw", rawKey(key), "Ed25519", false, ["verify"]);
  return signature.length === 64 && crypto.subtle.verify("Ed25519", imported, signature.slice(), signed);
}
