// The words that the library looks for in results and refusals. No other module may search a message.
//
// Results are replicated, so their words are frozen with each version of the rules. They must never change here either.

/** By convention, this begins the result of an operation that the application has refused. */
export const ERROR = "ERROR";

// The replicas give these results to a request that is ordered as a read (docs/internals/encoding.md).
export const READ_MARK = "ERROR pbft read: ";
export const READ_WRITES = `${READ_MARK}the operation would write`;
export const READ_AGAIN = `${READ_MARK}the batch is full`;
export const READ_UNSUPPORTED = `${READ_MARK}the application does not tell reads from writes`;

/** The application has panicked. */
export const FAILED_READ = "ERROR the application failed to answer this read";

// The application kv gives these results.
export const UNMET = /^(?:{"status":")?(MISMATCH|NOT_FOUND|BELOW_MIN)/;
export const KV_AGAIN = "ERROR the values of this batch have 16777216 bytes already: ask again, under a new number";
export const LIST_NEEDS_JSON = "ERROR a key in this list contains a space";
export const REFUSED_STEP = /^ERROR steps\[(\d+)]: (.*)/s;
/** Rules that precede the JSON form take it for a malformed text command. */
export const LACKS_JSON = /^ERROR (the command needs a key: put|unknown command: put|the key has )/;
/** All later rules refuse a field in one of these two ways until a version introduces it. */
export const LACKS_FIELD = /^ERROR (\w+\[\d+]: )?(field "\w+": no (operation|step)|\w+ has no field ")/;

/** This is the reason in the details of a refusal. A relay passes on only the message, which therefore has it too. */
export const KEYS_FULL = "IDEMPOTENCY_KEYS_FULL";

/** These are the codes with which Node.js rejects a server's certificate. */
export const UNTRUSTED = /(^|_)CERT(_|$)|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^INVALID_(CA|PURPOSE)$/;
