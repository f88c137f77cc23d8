// Proves the client's key to replicas with tokens that serve many questions (docs/reference/signing.md).

import { rawKey } from "./crypto.js";
import { type Key, signToken, TOKEN_LIFETIME } from "./key.js";
import type { Endpoint } from "./transport.js";

/** A token is reused for this many milliseconds, which are taken from how far our clock may be behind. */
const REUSE = 10_000;

/** Each token is valid only at one replica, and must be sent only on a connection that is pinned to that one's key. */
export class Tokens {
  readonly #byReplica = new Map<string, { signedAt: number; authorization: string }>();

  constructor(
    readonly key: Key,
    readonly cluster: Uint8Array,
  ) {}

  /** Returns a replica's endpoint together with a token for it. */
  async authorize(url: string, replicaKey: string): Promise<Endpoint> {
    const now = Date.now();
    for (const [other, { signedAt }] of this.#byReplica) {
      if (Math.abs(now - signedAt) >= REUSE) this.#byReplica.delete(other);
    }

    let known = this.#byReplica.get(replicaKey);
    if (!known) {
      const token = await signToken(
        this.key,
        this.cluster,
        rawKey(replicaKey),
        Math.floor(now / 1000) + TOKEN_LIFETIME,
      );
      known = { signedAt: now, authorization: `Bearer ${token}` };
      this.#byReplica.set(replicaKey, known);
    }
    return { url, key: replicaKey, authorization: known.authorization };
  }
}
