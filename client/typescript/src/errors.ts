import type { Answer, Receipt, SignedRequest } from "./results.js";
import type { Signal } from "./signal.js";

const REPLAYED = "this error is repeated from the first call with this idempotency key; to try again, use a new key";
const DO_NOT_REPEAT = ", and another call could execute the write twice, so pass this error's request to send instead";

/** The base class of this package's errors. */
export class PbftError extends Error {
  override name = "PbftError";
  /** Whether the same call is safe to repeat, and may then succeed without anybody changing anything. */
  retryable = false;
}

/** The configuration, the key or an option is unusable. */
export class ConfigError extends PbftError {
  override name = "ConfigError";
}

/** A document is malformed, or its signatures do not prove what it claims. */
export class VerificationError extends PbftError {
  override name = "VerificationError";
}

/** No proofs lead from the client's configuration to those who have answered. */
export class UnknownSignersError extends VerificationError {}

/** No verified answer arrived in time, or the client was closed. The message says what each endpoint did. */
export class UnavailableError extends PbftError {
  override name = "UnavailableError";
  override retryable = true;
}

/** The replicas keep answering with keys to which no proofs lead, as after a seal. Get the current pbft.yaml. */
export class OutdatedConfigError extends UnavailableError {
  override name = "OutdatedConfigError";
  override retryable = false;
}

/** The application has refused an operation. */
export class ApplicationError extends PbftError {
  override name = "ApplicationError";

  constructor(
    message: string,
    /** The receipt or the answer that says so. */
    readonly outcome: Receipt | Answer,
  ) {
    super(message);
  }
}

/** An atomic operation has changed nothing, because a condition did not hold, or an add would fall below its min. */
export class ConditionError extends ApplicationError {
  override name = "ConditionError";

  constructor(
    outcome: Receipt | Answer,
    /** The index of the condition, if that is the cause. */
    readonly condition?: number,
    /** The index of the step, if that is the cause. */
    readonly step?: number,
    /** The key of that condition or step. */
    readonly key?: string,
  ) {
    const where = key === undefined ? "" : `, on the key ${JSON.stringify(key)},`;
    const cause =
      step === undefined
        ? `condition ${condition}${where} does not hold`
        : `step ${step}${where} would fall below its min`;
    super(explainRepeat(`nothing has changed, because ${cause}`, outcome), outcome);
  }
}

/** The `proof` of a write was read, but the write could share its signatures. It has been executed. */
export class NoProofError extends PbftError {
  override name = "NoProofError";
}

/** Somebody else holds a lock. */
export class LockedError extends PbftError {
  override name = "LockedError";
  override retryable = true;
}

/** A lock was not held until its release, so somebody else may have had it in the meantime. */
export class LockLostError extends PbftError {
  override name = "LockLostError";
}

/** A quorum of the replicas, or every relay, has refused a call. Refusals are not signed. */
export class RefusedError extends PbftError {
  override name = "RefusedError";

  constructor(
    /** The name of a gRPC status code, such as PERMISSION_DENIED. */
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/** Another request has used or closed this request's number, so it has not been executed, and never will be. */
export class NumberTakenError extends PbftError {
  override name = "NumberTakenError";
}

/** A quorum has signed that a feed's position is not in the cluster's history, as after a restore. */
export class OtherHistoryError extends PbftError {
  override name = "OtherHistoryError";
}

/**
 * A request may or may not have been executed. It is safe to pass `request` to `Client.send` again.
 *
 * It is not `retryable` for a write with neither an idempotency key nor a chosen number, because the same call would
 * make a second request. Nor is it if a quorum has refused the request, in which case you must fix the cause first.
 */
export class UnknownOutcomeError extends PbftError {
  override name = "UnknownOutcomeError";

  constructor(
    readonly request: SignedRequest,
    cause: unknown,
    /** Whether the replicas have proven that it was executed, so that only its result is unknown. */
    readonly executed = false,
    repeatable = true,
  ) {
    super(`${summarise(request, executed, repeatable)}: ${describe(cause)}`, { cause });
    this.retryable = repeatable && (!(cause instanceof PbftError) || cause.retryable);
  }
}

function summarise(request: SignedRequest, executed: boolean, repeatable: boolean): string {
  const name = `request ${request.number} of ${request.client}`;
  if (executed) return `${name} was executed, so do not repeat it, but its result is not available`;
  return `the outcome of ${name} is unknown${repeatable ? "" : DO_NOT_REPEAT}`;
}

/** Says if an earlier call has caused a problem. Its cause may have been removed since. */
export function explainRepeat(problem: string, outcome: Receipt | Answer): string {
  return "repeated" in outcome && outcome.repeated ? `${problem} (${REPLAYED})` : problem;
}

/** Returns the error for a call whose signal has been aborted. */
export function unavailable(signal: Signal, details = ""): UnavailableError {
  const error = new UnavailableError(describe(signal.reason) + details, { cause: signal.reason });
  if (signal.reason instanceof PbftError) error.retryable = signal.reason.retryable;
  return error;
}

/** Throws the error for a saved proof that is well-formed, but is not valid under the given file. */
export function unverified(error: unknown): never {
  if (!(error instanceof VerificationError)) throw error;
  throw new VerificationError(`${error.message}; if the cluster was sealed or restored, use the file from then`);
}

export function isRefusal(error: unknown, code: string): boolean {
  return error instanceof RefusedError && error.code === code;
}

export function describe(error: unknown): string {
  return error instanceof Error ? error.message || error.name : String(error);
}

/** Throws a VerificationError unless the condition holds. */
export function check(condition: unknown, problem: string): asserts condition {
  if (!condition) throw new VerificationError(problem);
}
