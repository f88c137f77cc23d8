/**
 * A client for a PBFT cluster that trusts no single replica, and no relay. This module works in browsers and in
 * Node.js. "pbft-client/node" adds files and direct connections to the replicas.
 *
 * @module
 */

export type { Answer } from "./answer.js";
export { Client } from "./client.js";
export { type Config, parseConfig, type Replica } from "./config.js";
export {
  ConfigError,
  NumberTakenError,
  PbftError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  VerificationError,
} from "./errors.js";
export type { FeedEvent, Gap, LogEntry } from "./feed.js";
export { type Key, parseKey, type SignedRequest } from "./key.js";
export type { CallOptions, ClientOptions, FollowOptions, SubmitOptions } from "./options.js";
export { type Receipt, verifyReceipt } from "./receipt.js";
