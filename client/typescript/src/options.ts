import type { Condition } from "./atomic.js";
import type { Config } from "./config.js";
import type { Key } from "./key.js";

export interface ClientOptions {
  /** The replicas to trust at first. It must not come from a relay. */
  config: Config;
  /**
   * The base URLs of relays, such as `pbft serve`. They see all operations and results, but cannot alter them. A user
   * and a password in a URL are sent with HTTP's basic authentication, and there is no option for a client certificate.
   * If a private authority has issued a relay's certificate, name the authority's in NODE_EXTRA_CA_CERTS or DENO_CERT.
   */
  urls?: readonly string[] | undefined;
  /** The client's key. Without one, the client cannot submit, and reads with the rights of the relay. */
  key?: Key | undefined;
  /**
   * The key's name, or an id below it such as "alice/billing". Any number of processes may share an id. The
   * default is the name in the key, if it has one. Without a key, this is the name of the relay's key.
   */
  clientId?: string | undefined;
  /** How long a call may take, in milliseconds. The default is 30 seconds. */
  timeout?: number | undefined;
  /**
   * Whether concurrent writes share their signatures, which is several times as fast, and processes that get in each
   * other's way move to other ids of their name. It is on unless you set `groupWrites`, or a `clientId` with a suffix.
   * A write's result is verified all the same, but has no `proof` until you fetch one with `receipt`. It does not
   * affect `sign`, `send`, or a chosen `number`.
   */
  service?: boolean | undefined;
  /** Like `service`, but every write stays under `clientId`. */
  groupWrites?: boolean | undefined;
  /** Is called for each failed attempt, before the client tries again. Without it, a stalled feed logs a warning. */
  onFailure?: ((url: string, error: unknown) => void) | undefined;
}

export interface CallOptions {
  /** Overrides the client's timeout, in milliseconds. */
  timeout?: number | undefined;
  /** Ends the call as a timeout would. */
  signal?: AbortSignal | undefined;
  /** If this is false, `submit`, `send` and `read` return a refusal instead of throwing an ApplicationError. */
  check?: boolean | undefined;
  /**
   * Names the write of `submit`, `put`, `delete`, `cas`, `add` or `atomic`. Calls with the same key, from any process
   * of this name, execute it only once, and all get the first receipt. After a crash or a retryable error, repeat the
   * call.
   */
  idempotencyKey?: string | undefined;
}

export interface SubmitOptions extends CallOptions {
  /** The request's number. For each client id, either choose all numbers yourself or none. */
  number?: number | undefined;
}

export interface PutOptions extends CallOptions {
  /** The time after which the key expires, in seconds. Without it, the key does not expire, even if it was going to. */
  ttlSeconds?: number | undefined;
}

export interface AddOptions extends CallOptions {
  /** The lowest sum at which the call may succeed. */
  min?: number | bigint | string | undefined;
  /** The time after which the key expires if this call creates it, in seconds. An existing key keeps its expiry. */
  ttlSeconds?: number | undefined;
  /** First raises a lower value to the floor that the last restore has set, so that no sum repeats. */
  fromFloor?: boolean | undefined;
}

export interface PageOptions extends Pick<CallOptions, "timeout" | "signal"> {
  /** The key after which the page begins. */
  after?: string | Uint8Array | undefined;
  /** The most keys that the page has. The default and maximum is 1,000. */
  limit?: number | undefined;
  /** Adds the values to the page. */
  values?: boolean | undefined;
}

export interface LockOptions {
  /**
   * How long the lock outlasts a holder that has crashed, in seconds. With the usual settings, the default is 35, and
   * the minimum is 19.5. Both grow with the margin by which a faulty primary can shorten it, which is
   * 2 × max_drift + view_change_timeout + 250 ms.
   */
  ttlSeconds?: number | undefined;
  /** The key that counts the fencing numbers. The default is the lock's key followed by "/fence". */
  counter?: string | Uint8Array | undefined;
  /** Whether to wait while somebody else holds the lock, which is the default. */
  wait?: boolean | undefined;
  /**
   * How long the call may take, in milliseconds. If it waits, there is no limit by default. It takes up to two seconds
   * more to release what a write with an unknown outcome may have taken.
   */
  timeout?: number | undefined;
  /** Ends the wait. It has no effect once the lock has been taken. */
  signal?: AbortSignal | undefined;
}

export interface AtomicOptions extends CallOptions {
  /** The conditions that must all hold for the steps to run. */
  conditions?: readonly Condition[] | undefined;
}

export interface SendOptions extends CallOptions {
  /**
   * Gives a request that another key has signed this client's signature instead. It is still executed at most once.
   * Use this after a change of key, and only for requests from a store that you trust.
   */
  signAgain?: boolean | undefined;
}

export interface FollowOptions {
  /**
   * The `resume` of the last item that you have handled, a position such as "12.3", or "now", which is when the
   * iteration begins. The default is the beginning of the feed.
   */
  from?: string | undefined;
  /** How long the cluster may be unreachable, in milliseconds. By default, there is no limit. */
  timeout?: number | undefined;
  /** Ends the iteration. */
  signal?: AbortSignal | undefined;
}

export interface MirrorOptions extends FollowOptions {
  /** The mark of the last "synced" item that your copy reflects. Without one, a new copy is made. */
  from?: string | undefined;
}

export interface HistoryOptions extends FollowOptions {
  /** The `resume` of the last item of an earlier search, or a position such as "12.3". The default is the beginning. */
  from?: string | undefined;
  /** How long to wait for each part of the search, in milliseconds. The default is a minute. */
  timeout?: number | undefined;
}
