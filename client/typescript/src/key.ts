// What a client signs, as docs/signing.md defines it.

import { digest, rawKey, tagged } from "./crypto.js";
import { concat, fromBase64, sized, toBase64, toHex, u32, u64, u8 } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { platform } from "./platform.js";
import type { SignedRequest } from "./results.js";

/** The kind of a request that holds an operation of the application. */
export const OPERATION = 1;

/** A relay can repeat a question for this many seconds. It is also how far our clock may be behind. */
export const TOKEN_LIFETIME = 300;

const NO_CLIENT_TIME = 0x7ff8000000000001n;

/** An Ed25519 key. Implement this interface to keep the private key elsewhere, such as in a hardware module. */
export interface Key {
  /** The public key, as `pbft grant` takes it. */
  readonly publicKey: string;
  /** The name to which the key was granted, if it is known. */
  readonly name?: string | undefined;
  sign(data: Uint8Array): Promise<Uint8Array>;
}

/** Removes the indentation or the quoting that a key file may have gained on its way. */
export const unquote = (pem: string) => pem.replace(/^[> \t]+/gm, "");

/** Parses the text of a key file, as `pbft key` writes it. */
export async function parseKey(pem: string): Promise<Key> {
  if (/BEGIN (OPENSSH|ENCRYPTED) PRIVATE KEY/.test(pem)) {
    throw new ConfigError(
      "the key is encrypted or in OpenSSH's format, which this library cannot read: " +
        'create a plain key for this program with "pbft key FILE", and have it granted',
    );
  }
  const body = /-----BEGIN PRIVATE KEY-----([^-]*)-----END/.exec(unquote(pem))?.[1] ?? "";
  try {
    const secret = await crypto.subtle.importKey("pkcs8", fromBase64(body).slice(), "Ed25519", true, ["sign"]);
    const { x = "" } = await crypto.subtle.exportKey("jwk", secret);
    return {
      publicKey: `MCowBQYDK2VwAyEA${x.replaceAll("-", "+").replaceAll("_", "/")}=`,
      sign: (data) => platform.sign(secret, data),
    };
  } catch (cause) {
    throw new ConfigError('the key must be an Ed25519 private key in PEM, as "pbft key" writes it', { cause });
  }
}

/** Returns the client id of a request that the caller has supplied, after checking its fields. */
export function clientOf(request: SignedRequest): string {
  const missing = ["client", "number", "op", "signature"].find((name) => !(name in Object(request)));
  if (missing) throw new ConfigError(`a request must be an object with the field "${missing}", as sign returns it`);
  return request.client;
}

/** Returns the session under which an operation is executed. The argument is a number below 2^32, or 0 for none. */
export async function signedSession(cluster: Uint8Array, session: number, op: Uint8Array): Promise<Uint8Array> {
  const hashed = await digest("value", cluster, op);
  if (session === 0) return u64(BigInt(`0x${toHex(hashed.subarray(0, 8))}`) | (1n << 63n));
  return concat([u32(session), hashed.slice(4, 8)]);
}

export async function signRequest(
  key: Key,
  cluster: Uint8Array,
  id: Pick<SignedRequest, "client" | "number" | "session">,
  op: Uint8Array,
): Promise<SignedRequest> {
  const session = await signedSession(cluster, id.session, op);
  const request = [u64(id.number), u8(OPERATION), sized(op), u64(NO_CLIENT_TIME), sized("")];
  const signature = await key.sign(tagged("group", cluster, sized(id.client), session, u32(1), ...request));
  return { ...id, op: toBase64(op), signature: toBase64(concat([rawKey(key.publicKey), signature])) };
}

/** Returns a token that proves the key for one question or replica. It expires at a time in seconds since 1970. */
export async function signToken(key: Key, cluster: Uint8Array, audience: Uint8Array, expires: number): Promise<string> {
  const fields = concat([rawKey(key.publicKey), audience, u64(expires)]);
  const token = toBase64(concat([fields, await key.sign(tagged("token", cluster, fields))]));
  return `pbft1.${token.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`;
}
