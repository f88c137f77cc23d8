// The primitives that the platform provides. "pbft-client/node" replaces them with those of Node.js, which give the
// same results as WebCrypto in a fraction of the CPU time.

import { concat } from "./encoding.js";

type Bytes = Uint8Array<ArrayBuffer>;

export interface Platform {
  /** Hashes the concatenation of some parts. */
  sha256(parts: readonly Uint8Array[]): Promise<Uint8Array>;
  /** Imports the 32 bytes of a public key, and returns a function that verifies its signatures. */
  verifier(key: Bytes): Promise<(signed: Bytes, signature: Uint8Array) => Promise<boolean>>;
  sign(secret: CryptoKey, data: Uint8Array): Promise<Uint8Array>;
  /** Runs a function after the work that is ready now, without the delay of a timer. */
  soon(work: () => void): void;
}

export const platform: Platform = {
  sha256: async (parts) => new Uint8Array(await crypto.subtle.digest("SHA-256", concat(parts))),
  async verifier(key) {
    const imported = await crypto.subtle.importKey("raw", key, "Ed25519", false, ["verify"]);
    return (signed, signature) => crypto.subtle.verify("Ed25519", imported, signature.slice(), signed);
  },
  sign: async (secret, data) => new Uint8Array(await crypto.subtle.sign("Ed25519", secret, data.slice())),
  soon: (work) => void Promise.resolve().then(work),
};
