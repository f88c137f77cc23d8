// The records that calls return, and that errors carry.

/** A request that is executed at most once, however often it is sent. It can be stored as JSON. */
export interface SignedRequest {
  readonly client: string;
  readonly number: number;
  readonly session: number;
  /** The operation, in base64. */
  readonly op: string;
  readonly signature: string;
  /** A batch that preceded the request, so that its outcome can be proven without any older history. */
  readonly since?: number;
  readonly idempotency_key?: string;
}

/** The verified statement of f+1 voters that a request was executed. */
export interface Receipt {
  readonly client: string;
  readonly number: number;
  /** 1 for an operation of the application, 2 for a read that was ordered, and 3 for an administrator's request. */
  readonly kind: number;
  readonly op: Uint8Array;
  /** The result, unless it is gone. See `beginning`. */
  readonly result: Uint8Array | undefined;
  /** The result as text. Reading it throws a TypeError if that is not UTF-8. */
  readonly text: string | undefined;
  /** The batch that executed the request. */
  readonly batch: number;
  readonly epoch: number;
  readonly signers: readonly number[];
  /**
   * The receipt as JSON, for `verifyReceipt` and `pbft verify`. If the write could share its signatures with others,
   * reading it throws a NoProofError, and a copy of the receipt lacks it. See the option `service`.
   */
  readonly proof: string;
  /**
   * True if an earlier call with the same idempotency key has executed the operation. The receipt is that call's. If
   * the history no longer has it, `proof` holds a signed answer instead, for `verifyAnswer`.
   */
  readonly repeated?: boolean;
  /**
   * The first 40 bytes of a result that is gone, if its idempotency key has kept them. If they are those of an ERROR,
   * `result` has them too, followed by a remark that the rest is gone.
   */
  readonly beginning?: Uint8Array;
}

/** The verified result of a read. It reflects every write that was answered before the read began. */
export interface Answer {
  readonly result: Uint8Array;
  /** The result as text. Reading it throws a TypeError if that is not UTF-8. */
  readonly text: string;
  /** A batch that a correct signer had executed. */
  readonly batch: number;
  readonly epoch: number;
  readonly signers: readonly number[];
  /** The signed document as JSON, for `verifyAnswer` and `pbft verify`. */
  readonly proof: string;
  /** The operation that was read. */
  readonly op?: Uint8Array;
  /** What was asked. It is SUBJECT_READ, except that a saved answer may be, for example, a page of a feed. */
  readonly subject?: string;
}
