// Decides whether an application has refused an operation, by the rule of internal/protocol/kvop/refusal.go.

import { toText } from "./encoding.js";
import { ERROR, FAILED_READ, KV_AGAIN, UNMET } from "./phrases.js";

export const MAX_KEY = 1024;
export const SPACE = 0x20;

const GET = "get ";
/** These are the statuses that stop each verb. A get or a delete has no condition, so even NOT_FOUND is a success. */
const STOPS = new Map([
  ["cas", ["MISMATCH", "NOT_FOUND"]],
  ["add", ["BELOW_MIN"]],
  ["atomic", ["MISMATCH", "BELOW_MIN"]],
]);
/** An operation with any other field is not the store's. */
const FIELDS = ["op", "key", "old", "new", "amount", "min", "from_floor", "ttl_seconds", "conditions", "steps"];

/** Reports whether an application is the store, or may embed it. That is also so if its name is not known. */
export function mayBeStore(application: string | undefined): boolean {
  return application !== "log" && application !== "etcd" && application !== "program";
}

/**
 * Reports whether a result, or the beginning that an idempotency key has kept of it, is a refusal. That is so if it
 * begins with ERROR and is no stored value, or if a condition, a minimum or a cas does not hold.
 */
export function isRefused(application: string | undefined, op: Uint8Array, result: string): boolean {
  const asStore = application !== "program"; // A file that lacks state_machine says log, even for a store.
  if (!result.startsWith(ERROR)) {
    const status = UNMET.exec(result)?.[1];
    return !!status && asStore && !!STOPS.get(verbOf(op))?.includes(status);
  }

  // A get in the text form returns the bare value, and has only these errors.
  if (asStore && isTextGet(op)) return result === KV_AGAIN || result === FAILED_READ;
  return true;
}

function isTextGet(op: Uint8Array): boolean {
  const key = op.subarray(GET.length);
  return toText(op.subarray(0, GET.length)) === GET && key.length > 0 && key.length <= MAX_KEY && !key.includes(SPACE);
}

/** Returns the verb of an operation of the store in either form. */
function verbOf(op: Uint8Array): string {
  const text = toText(op);
  const json = text.trimStart(); // This also removes a byte order mark.
  if (!json.startsWith("{")) return text.split(" ", 1).join("");

  try {
    const fields = JSON.parse(json) as { op: string };
    return Object.keys(fields).every((name) => FIELDS.includes(name)) ? fields.op : "";
  } catch {
    return "";
  }
}
