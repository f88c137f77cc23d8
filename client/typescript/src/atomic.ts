// The atomic operation of the kv application, as docs/kv.md defines it.

import { quoted, toBase64, toBytes, toText } from "./encoding.js";
import { ConditionError, ConfigError, RefusedError, UnknownOutcomeError } from "./errors.js";
import {
  checkedKey,
  checkedValue,
  type Data,
  decodeData,
  decodeKeys,
  encodeData,
  jsonResult,
  type Read,
  type Submit,
} from "./kv.js";
import type { Answer, Receipt } from "./results.js";
import { guardText } from "./text.js";

const MAX_ITEMS = 100;
const MAX_TTL = 3_153_600_000;

/** A condition of `Client.atomic`. */
export type Condition =
  { key: string | Uint8Array; value: string | Uint8Array } | { key: string | Uint8Array; exists: boolean };

/**
 * A step of `Client.atomic`. A put with `ttlSeconds` expires after that time, and so does the key that such an add
 * creates. An add with `min` fails the operation if the sum would be lower, and one with `fromFloor` first raises a
 * lower value to the floor that the last restore has set. An integer beyond 2^53 must be a bigint or a string.
 */
export type Step =
  | { op: "put"; key: string | Uint8Array; value: string | Uint8Array; ttlSeconds?: number }
  | { op: "delete" | "get"; key: string | Uint8Array }
  | {
      op: "add";
      key: string | Uint8Array;
      amount: number | bigint | string;
      min?: number | bigint | string;
      ttlSeconds?: number;
      fromFloor?: boolean;
    };

/** The result of an atomic operation that has succeeded. */
export interface AtomicResult {
  /**
   * For each step, the value of a get or the sum of an add, as text. The element is undefined for the other steps, and
   * for an absent key. The list itself is undefined if a late repeat has found the values gone. Reading it throws a
   * TypeError if a value is not UTF-8.
   */
  values: (string | undefined)[] | undefined;
  /** The bytes of those values. */
  valueBytes: (Uint8Array | undefined)[] | undefined;
  /** The receipt, or the answer if the operation was a read. */
  outcome: Receipt | Answer;
}

/** These are the required and the optional fields of each step. */
const FORMS = new Map([
  ["put", { required: ["op", "key", "value"], optional: ["ttlSeconds"] }],
  ["delete", { required: ["op", "key"], optional: [] }],
  ["get", { required: ["op", "key"], optional: [] }],
  ["add", { required: ["op", "key", "amount"], optional: ["min", "ttlSeconds", "fromFloor"] }],
]);

function encodeInteger(name: string, value: unknown): string {
  const isText = typeof value === "string" && /^[+-]?\d+$/.test(value);
  if (isText || typeof value === "bigint" || Number.isSafeInteger(value)) {
    const integer = BigInt(value as string | bigint | number);
    if (integer === BigInt.asIntN(64, integer)) return String(integer);
  }
  throw new ConfigError(
    `${name} must be an integer of at most 64 bits, and a bigint beyond 2^53, got ${quoted(value)}`,
  );
}

export function encodeSeconds(value: unknown): string {
  if (typeof value !== "number" || !(value > 0 && value <= MAX_TTL)) {
    throw new ConfigError(`ttlSeconds must be a number above 0 and up to ${MAX_TTL}, got ${quoted(value)}`);
  }
  const micros = Math.ceil(Math.round(value * 1e9) / 1000) || 1;
  return String(micros / 1e6);
}

function encodeField(name: string, value: unknown): string {
  switch (name) {
    case "key":
      return `"key":${JSON.stringify(encodeData(checkedKey(value as string)))}`;
    case "value":
      return `"value":${JSON.stringify(encodeData(checkedValue(value as string)))}`;
    case "ttlSeconds":
      return `"ttl_seconds":${encodeSeconds(value)}`;
    case "amount":
    case "min":
      return `"${name}":${encodeInteger(name, value)}`;
    case "exists":
    case "fromFloor":
      if (typeof value !== "boolean") throw new ConfigError(`${name} must be true or false, got ${quoted(value)}`);
      return `"${name === "exists" ? name : "from_floor"}":${value}`;
  }
  return `"${name}":${JSON.stringify(value)}`;
}

/** Sorts the fields, as POST /request does. An idempotency key belongs to these bytes, so they must never change. */
function encodeObject(item: object): string {
  const fields = item as Record<string, unknown>;
  const names = Object.keys(fields).filter((name) => name !== "fromFloor" || fields[name] !== false);
  names.sort();
  return `{${names.map((name) => encodeField(name, fields[name])).join(",")}}`;
}

function encodeCondition(condition: Condition): string {
  const given = Object.keys(condition).sort().join(", ");
  if (given !== "key, value" && given !== "exists, key") {
    throw new ConfigError(`a condition needs a key, and either value or exists, got { ${given} }`);
  }
  return encodeObject(condition);
}

/** Refuses a misspelt field, since leaving it out could remove a safeguard. */
function encodeStep(step: Step): string {
  const form = FORMS.get(step.op);
  if (!form) throw new ConfigError(`op must be put, delete, get or add, got ${quoted(step.op)}`);

  const { required, optional } = form;
  const given = Object.keys(step);
  const isComplete = required.every((name) => given.includes(name));
  const isKnown = given.every((name) => required.includes(name) || optional.includes(name));
  if (!isComplete || !isKnown) {
    const also = optional.length > 0 ? `, and may have { ${optional.join(", ")} }` : "";
    throw new ConfigError(`${step.op} needs the fields { ${required.join(", ")} }${also}; got { ${given.join(", ")} }`);
  }
  return encodeObject(step);
}

function encodeList<T>(kind: string, items: readonly T[], encode: (item: T) => string): string[] {
  if (!Array.isArray(items)) throw new ConfigError(`the ${kind} must be an array`);
  if (items.length > MAX_ITEMS) {
    throw new ConfigError(`there are ${items.length} ${kind}, but the limit is ${MAX_ITEMS}: split the operation`);
  }

  // Unlike map, this does not skip the holes of a sparse array.
  const encoded = Array.from(items as T[], (item, index) => {
    try {
      return encode(item);
    } catch (error) {
      throw new ConfigError(`${kind}[${index}]: ${(error as Error).message}`);
    }
  });
  return encoded.length > 0 ? [`"${kind}":[${encoded.join(",")}]`] : [];
}

export async function runAtomically(
  read: Read,
  submit: Submit,
  steps: readonly Step[],
  conditions: readonly Condition[],
): Promise<AtomicResult> {
  const fields = [
    ...encodeList("conditions", conditions, encodeCondition),
    '"op":"atomic"',
    ...encodeList("steps", steps, encodeStep),
  ];
  if (fields.length === 1) throw new ConfigError("an atomic operation needs at least one step or condition");

  const op = toBytes(`{${fields.join(",")}}`);
  const outcome = steps.every((step) => step.op === "get") ? await read(op) : await submit(op);
  const result = jsonResult(outcome);
  if (result.status !== "OK") {
    // The caller may have changed its lists in the meantime.
    const sent = JSON.parse(toText(op)) as Partial<Record<"conditions" | "steps", { key: Data }[]>>;
    const cause = result.step === undefined ? sent.conditions?.[result.condition ?? 0] : sent.steps?.[result.step];
    throw new ConditionError(outcome, result.condition, result.step, cause && decodeKeys(decodeData(cause.key)));
  }

  const valueBytes = result.values?.map((value) => (value === null ? undefined : decodeData(value)));
  const values = valueBytes?.map((value) => value && toText(value));
  return guardText({ values, valueBytes, outcome }, "values", "valueBytes");
}

/** The options of `Client.add` that become part of its operation. */
interface AddTerms {
  min?: number | bigint | string | undefined;
  ttlSeconds?: number | undefined;
  fromFloor?: boolean | undefined;
}

export async function addTo(
  submit: Submit,
  key: string | Uint8Array,
  amount: number | bigint | string,
  { min, ttlSeconds, fromFloor = false }: AddTerms,
): Promise<bigint> {
  const optional = { ...(min !== undefined && { min }), ...(ttlSeconds !== undefined && { ttlSeconds }) };
  const op = toBytes(encodeStep({ op: "add", key, amount, fromFloor, ...optional }));
  const name = decodeKeys(checkedKey(key));

  const receipt = await submit(op);
  const { status, value } = jsonResult(receipt);
  if (status !== "OK") throw new ConditionError(receipt, undefined, 0, name);
  if (typeof value === "string") return BigInt(value);

  // A late repeat has found only the beginning of a long sum.
  const request = { client: receipt.client, number: receipt.number, session: 0, op: toBase64(op), signature: "" };
  const cause = new RefusedError("DATA_LOSS", "the add has succeeded, but its sum is no longer kept");
  throw new UnknownOutcomeError(request, cause, true);
}

export async function putExpiring(
  submit: Submit,
  key: string | Uint8Array,
  value: string | Uint8Array,
  ttlSeconds: number,
): Promise<Receipt> {
  const receipt = await submit(toBytes(encodeStep({ op: "put", key, value, ttlSeconds })));
  jsonResult(receipt);
  return receipt;
}
