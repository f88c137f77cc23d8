// The results of requests that are ordered as reads, as docs/internals/encoding.md defines them.

import { concat, equal, toBytes, toText } from "./encoding.js";
import { RefusedError } from "./errors.js";
import { READ_MARK } from "./phrases.js";

export const ORDERED_READS_SINCE = 7;

export const USE_SUBMIT = "the operation is not a read, so it was not executed: use submit";
export const NEEDS_KV = 'this call needs the application kv, which "pbftd init DIR --app kv" gives a new cluster';

/** An operation is not a read. The caller gets a refusal instead, with the advice that suits its call. */
export class WouldWrite extends Error {}

/** Returns the operation of a read that asks whether another operation would write. */
export const askIfWrites = (op: Uint8Array) => concat([toBytes("\0pbft: does this write? "), op]);

/** Returns the application's answer, or undefined if the result is a refusal. */
export function answerIn(result: Uint8Array): Uint8Array | undefined {
  const begins = (text: string) => equal(result.subarray(0, text.length), toBytes(text));
  if (begins(`${READ_MARK}=`)) return result.slice(READ_MARK.length + 1);
  return begins(READ_MARK) ? undefined : result;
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

export function notARead(application: string | undefined, advice: string): RefusedError {
  // On a log, the usual advice would append the read to it.
  if (application === "log") {
    return new RefusedError(
      "FAILED_PRECONDITION",
      'the operation is not a read, because the application "log" has none, so it was not executed; ' +
        'for a key-value store, create a cluster with "pbftd init DIR --app kv"',
    );
  }
  return new RefusedError("FAILED_PRECONDITION", advice);
}
