// One page of a list in the kv application.

import { quoted, toBytes, toText } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { checkedKey, decodeData, decodeKeys, encodeData, jsonResult, type Read } from "./kv.js";
import type { PageOptions } from "./options.js";
import { guardText } from "./text.js";

const MAX_LISTED = 1000;

/** The result of `Client.page`. */
export interface Page {
  keys: string[];
  /** Each key's value as text, if they were asked for. Reading this throws a ConfigError if one is not UTF-8. */
  values: string[];
  /** The bytes of those values. */
  valueBytes: Uint8Array[];
  /** Whether further keys follow. To get them, pass the last key as `after`. */
  more: boolean;
}

export async function readPage(read: Read, name: string | Uint8Array, options: PageOptions): Promise<Page> {
  const limit = options.limit ?? MAX_LISTED;
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_LISTED) {
    throw new ConfigError(`limit must be a whole number between 1 and ${MAX_LISTED}, got ${quoted(limit)}`);
  }
  const prefix = encodeData(checkedKey(name, 0));
  const after = encodeData(checkedKey(options.after ?? "", 0));

  // By the order of the fields, checkJsonForm tells a list with values from the first form of a list.
  const op = options.values ? { after, limit, op: "list", prefix, values: true } : { op: "list", prefix, after, limit };
  const { keys = [], values = [], more = false } = jsonResult(await read(toBytes(JSON.stringify(op))));

  const valueBytes = values.map((value) => decodeData(value ?? ""));
  const names = keys.map((key) => decodeKeys(decodeData(key)));
  return guardText({ keys: names, values: valueBytes.map(toText), valueBytes, more }, "values", "valueBytes");
}
