// A client's key, and the tokens that prove it (docs/reference/signing.md).

import { rawKey, tagged } from "./crypto.js";
import { concat, fromBase64, toBase64, u64 } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { platform } from "./platform.js";

/** The kind of a request that holds an operation of the application. */
export const OPERATION = 1;
/** The kind of one whose operation must not write. */
export const READ = 2;

/** A relay can repeat a question for this many seconds. It is also how far our clock may be behind. */
export const TOKEN_LIFETIME = 300;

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
        'create a plain key for this client with "pbft key FILE", and have it granted',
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

/** Returns a token that proves the key for one question or replica. It expires at a time in seconds since 1970. */
export async function signToken(key: Key, cluster: Uint8Array, audience: Uint8Array, expires: number): Promise<string> {
  const fields = concat([rawKey(key.publicKey), audience, u64(expires)]);
  const token = toBase64(concat([fields, await key.sign(tagged("token", cluster, fields))]));
  return `pbft1.${token.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`;
}
