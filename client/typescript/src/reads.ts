// The results of requests that are ordered as reads, as docs/encoding.md defines them.

import { concat, equal, toBytes, toText } from "./encoding.js";
import { RefusedError } from "./errors.js";

export const ORDERED_READS_SINCE = 7;

const MARK = "ERROR pbft read: ";
export const WRITES = toBytes(`${MARK}the operation would write`);
export const AGAIN = toBytes(`${MARK}the batch is full`);
export const UNSUPPORTED = toBytes(`${MARK}the application does not tell reads from writes`);

/** This is what kv gives an ordinary operation in place of AGAIN. */
export const KV_AGAIN = toBytes(
  "ERROR the values of this batch have 16777216 bytes already: ask again, under a new number",
);

/** Returns the operation of a read that asks whether another operation would write. */
export const askIfWrites = (op: Uint8Array) => concat([toBytes("\0pbft: does this write? "), op]);

/** Returns the application's answer, or undefined if the result is a refusal. */
export function answerIn(result: Uint8Array): Uint8Array | undefined {
  const begins = (text: string) => equal(result.subarray(0, text.length), toBytes(text));
  if (begins(`${MARK}=`)) return result.slice(MARK.length + 1);
  return begins(MARK) ? undefined : result;
}

/** Reports whether an operation of the application kv would write. A cas in text with equal values does not. */
export function isKvWrite(op: Uint8Array): boolean {
  const text = toText(op);
  if (text.trimStart().startsWith("{")) {
    try {
      return ["put", "delete", "cas", "add"].includes((JSON.parse(text) as { op: string }).op);
    } catch {
      return false;
    }
  }

  // Values are compared as bytes, because different invalid sequences decode to the same text.
  const [verb, , old, value] = split(op);
  const compares = old !== undefined && value !== undefined && equal(old, value);
  const name = toText(verb ?? op);
  return name === "put" || name === "delete" || (name === "cas" && !compares);
}

/** Splits a command at its first three spaces. */
function split(op: Uint8Array): Uint8Array[] {
  const words = [];
  for (let end; words.length < 3 && (end = op.indexOf(0x20)) >= 0; op = op.subarray(end + 1)) {
    words.push(op.subarray(0, end));
  }
  return [...words, op];
}

const USE_SUBMIT = "the operation is not a read, so it was not executed: use submit";

export function notARead(application: string | undefined): RefusedError {
  // On a log, the usual advice would append the read to it.
  if (application === "log") {
    return new RefusedError(
      "FAILED_PRECONDITION",
      'the operation is not a read, because the application "log" has none, so it was not executed; ' +
        'for a key-value store, create a cluster with "pbftd init DIR --app kv"',
    );
  }
  return new RefusedError("FAILED_PRECONDITION", USE_SUBMIT);
}

/** Rewords the error of a read of kv. Only another application takes that for a write, so submitting would not help. */
export function adviseKv(error: unknown): never {
  if (!(error instanceof RefusedError && error.message === USE_SUBMIT)) throw error;
  const remedy = 'this call needs the application kv, which "pbftd init DIR --app kv" gives a new cluster';
  throw new RefusedError(error.code, remedy);
}
