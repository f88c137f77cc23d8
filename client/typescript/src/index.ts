/**
 * A client for a PBFT cluster that trusts no single replica, and no relay. This module works in browsers and in
 * Node.js. "pbft-client/node" adds files and direct connections to the replicas.
 *
 * @module
 */

export { verifyAnswer } from "./answer.js";
export type { AtomicResult, Condition, Step } from "./atomic.js";
export { Client } from "./client.js";
export { type Config, parseConfig, type Replica } from "./config.js";
export {
  ApplicationError,
  ConditionError,
  ConfigError,
  LockedError,
  LockLostError,
  NoProofError,
  NumberTakenError,
  OtherHistoryError,
  OutdatedConfigError,
  PbftError,
  RefusedError,
  UnavailableError,
  UnknownOutcomeError,
  VerificationError,
} from "./errors.js";
export type { FeedEvent, Gap, LogEntry } from "./feed.js";
export type { Change, End, Progress } from "./history.js";
export { type Key, parseKey } from "./key.js";
export type { Lock } from "./lock.js";
export type { Delete, Put, Reset, Synced } from "./mirror.js";
export type {
  AddOptions,
  AtomicOptions,
  CallOptions,
  ClientOptions,
  FollowOptions,
  HistoryOptions,
  LockOptions,
  MirrorOptions,
  PageOptions,
  PutOptions,
  SendOptions,
  SubmitOptions,
} from "./options.js";
export type { Page } from "./page.js";
export { verifyReceipt } from "./receipt.js";
export type { Answer, Receipt, SignedRequest } from "./results.js";
