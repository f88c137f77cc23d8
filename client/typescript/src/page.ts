// One page of a list of entries.

import { quoted, toBytes, toText } from "./encoding.js";
import type { Entries, Range } from "./entries.js";
import { ConfigError } from "./errors.js";
import { checkedKey, decodeData, decodeKeys, encodeData, jsonResult, type Read } from "./kv.js";
import type { PageOptions } from "./options.js";
import type { Signal } from "./signal.js";
import { guardText } from "./text.js";

export const MAX_LISTED = 1000;

/** The result of `Client.page`. */
export interface Page {
  keys: string[];
  /** Each key's value as text, if they were asked for. Reading this throws a TypeError if one is not UTF-8. */
  values: string[];
  /** The bytes of those values. */
  valueBytes: Uint8Array[];
  /** Whether further keys follow. To get them, pass the last key as `after`. */
  more: boolean;
}

export function checkedRange(name: string | Uint8Array, options: PageOptions): Range {
  const limit = options.limit ?? MAX_LISTED;
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_LISTED) {
    throw new ConfigError(`limit must be a whole number between 1 and ${MAX_LISTED}, got ${quoted(limit)}`);
  }
  return { prefix: checkedKey(name, 0), after: checkedKey(options.after ?? "", 0), limit, values: !!options.values };
}

function toPage(keys: string[], valueBytes: Uint8Array[], more: boolean): Page {
  return guardText({ keys, values: valueBytes.map(toText), valueBytes, more }, "values", "valueBytes");
}

export async function pageOfProgram(source: Entries, range: Range, signal: Signal): Promise<Page> {
  const { entries, more } = await source.page(range, signal);
  const keys = entries.map((entry) => entry.key);
  return toPage(keys, range.values ? entries.map((entry) => entry.valueBytes) : [], more);
}

export async function pageOfStore(read: Read, range: Range): Promise<Page> {
  const { limit } = range;
  const prefix = encodeData(range.prefix);
  const after = encodeData(range.after);

  // By the order of the fields, checkJsonForm tells a list with values from the first form of a list.
  const op = range.values ? { after, limit, op: "list", prefix, values: true } : { op: "list", prefix, after, limit };
  const { keys = [], values = [], more = false } = jsonResult(await read(toBytes(JSON.stringify(op))));

  const valueBytes = values.map((value) => decodeData(value ?? ""));
  const names = keys.map((key) => decodeKeys(decodeData(key)));
  return toPage(names, valueBytes, more);
}
