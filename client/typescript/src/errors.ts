import type { SignedRequest } from "./key.js";

/** The base class of this package's errors. */
export class PbftError extends Error {
  override name = "PbftError";
}

/** The configuration, the key or an option is unusable. */
export class ConfigError extends PbftError {
  override name = "ConfigError";
}

/** A document is malformed, or its signatures do not prove what it claims. */
export class VerificationError extends PbftError {
  override name = "VerificationError";
}

/** No verified answer arrived in time, or the client was closed. The message says what each endpoint did. */
export class UnavailableError extends PbftError {
  override name = "UnavailableError";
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

/** A receipt proves that another operation has used the request's number, so the request will never be executed. */
export class NumberTakenError extends PbftError {
  override name = "NumberTakenError";
}

/** A request may or may not have been executed. It is safe to pass `request` to `Client.send` again. */
export class UnknownOutcomeError extends PbftError {
  override name = "UnknownOutcomeError";

  constructor(
    readonly request: SignedRequest,
    cause: unknown,
  ) {
    super(`the outcome of request ${request.number} of ${request.client} is unknown: ${describe(cause)}`, { cause });
  }
}

export function describe(error: unknown): string {
  return error instanceof Error ? error.message || error.name : String(error);
}

/** Throws a VerificationError unless the condition holds. */
export function check(condition: unknown, problem: string): asserts condition {
  if (!condition) throw new VerificationError(problem);
}
