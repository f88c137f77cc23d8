import { createHash, createPublicKey, hash, KeyObject, sign, verify } from "node:crypto";
import { setImmediate } from "node:timers";

import type { Platform } from "./platform.js";

/** Short inputs are joined here, because allocating a buffer takes longer than hashing it. */
const scratch = new Uint8Array(4096);

function sha256(parts: readonly Uint8Array[]): Uint8Array {
  const size = parts.reduce((sum, part) => sum + part.length, 0);
  if (size > scratch.length) {
    return new Uint8Array(parts.reduce((state, part) => state.update(part), createHash("sha256")).digest());
  }

  let offset = 0;
  for (const part of parts) {
    scratch.set(part, offset);
    offset += part.length;
  }

  // As text, the digest needs no buffer either.
  const text = hash("sha256", scratch.subarray(0, size), "binary");
  const digest = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) digest[i] = text.charCodeAt(i);
  return digest;
}

/** The primitives of Node.js. Unlike WebCrypto, they do not hand each small job to another thread. */
export const native: Platform = {
  sha256: (parts) => Promise.resolve(sha256(parts)),
  verifier(raw) {
    const x = Buffer.from(raw).toString("base64url");
    const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x } });
    return Promise.resolve((signed, signature) => Promise.resolve(verify(null, signed, key, signature)));
  },
  sign: (secret, data) => Promise.resolve(new Uint8Array(sign(null, data, KeyObject.from(secret)))),
  soon: (work) => void setImmediate(work),
};
