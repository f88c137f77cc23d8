import { createHash, createPublicKey, KeyObject, sign, verify } from "node:crypto";
import { setImmediate } from "node:timers";

import type { Platform } from "./platform.js";

/** The primitives of Node.js. Unlike WebCrypto, they do not hand each small job to another thread. */
export const native: Platform = {
  sha256: (data) => Promise.resolve(new Uint8Array(createHash("sha256").update(data).digest())),
  verifier(raw) {
    const x = Buffer.from(raw).toString("base64url");
    const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x } });
    return Promise.resolve((signed, signature) => Promise.resolve(verify(null, signed, key, signature)));
  },
  sign: (secret, data) => Promise.resolve(new Uint8Array(sign(null, data, KeyObject.from(secret)))),
  soon: (work) => void setImmediate(work),
};
