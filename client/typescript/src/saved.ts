// Reads saved receipts and answers by the same rules as `pbft verify` (docs/internals/answers.md).

import { fromBase64, toBase64 } from "./encoding.js";
import { check, VerificationError } from "./errors.js";
import { Message } from "./message.js";

const MAX_SIZE = 96 << 20;
/** Each value takes far more memory than its text. */
const MAX_VALUES = 1 << 17;
const MAX_DEPTH = 32;
const MAX_SIGNATURES = 64;
const DATED: unknown[] = ["SUBJECT_DATED_RECEIPT", 13];

/** Returns the text of a file in UTF-8 or UTF-16, without a byte-order mark. Invalid bytes become U+FFFD. */
export function decodeText(data: string | Uint8Array): string {
  if (typeof data === "string") return data.replace(/^\ufeff/, "");
  const decode = (encoding: string) => new TextDecoder(encoding).decode(data);
  if (data[0] === 0xff && data[1] === 0xfe) return decode("utf-16le");
  if (data[0] === 0xfe && data[1] === 0xff) return decode("utf-16be");
  const zeros = (parity: number) => data.reduce((sum, byte, i) => sum + Number(byte === 0 && i % 2 === parity), 0);
  const [even, odd] = [zeros(0), zeros(1)];
  return Math.max(even, odd) > data.length / 4 ? decode(odd > even ? "utf-16le" : "utf-16be") : decode("utf-8");
}

/** A JSON value. Unlike the result of JSON.parse, it keeps numbers as they were written. */
interface Json {
  string?: string;
  /** A number, true, false or null. */
  literal?: string;
  items?: Json[];
  fields?: Map<string, Json>;
}

/** Parses a text that repeats no name in an object. Two readers could disagree about one that does. */
function parseJson(text: string): Json {
  check(text.split(/[,[{]/, MAX_VALUES + 1).length <= MAX_VALUES, `the file has ${MAX_VALUES} values or more`);
  try {
    JSON.parse(text); // The code below relies on a valid syntax.
  } catch {
    // The parser's error quotes the text, which may be from the wrong file.
    throw new VerificationError("the file is not valid JSON, so it may have been damaged");
  }

  const tokens = [...(text.match(/"[^"\\]*(?:\\[^][^"\\]*)*"|[[\]{}]|[-+.\w]+/g) ?? [])].reverse();
  function until<T>(end: string, read: () => T): T[] {
    const all: T[] = [];
    while (tokens.at(-1) !== end) all.push(read());
    tokens.pop();
    return all;
  }

  function value(depth: number): Json {
    check(depth <= MAX_DEPTH, `the file is nested more than ${MAX_DEPTH} deep`);
    const token = tokens.pop() ?? "";
    if (token === "[") return { items: until("]", () => value(depth + 1)) };
    if (token !== "{") return token.startsWith('"') ? { string: JSON.parse(token) as string } : { literal: token };

    const fields = new Map<string, Json>();
    until("}", () => {
      // Some readers replace lone surrogates, and would take two such names for the same.
      const name = (value(depth).string ?? "").replace(/\p{Surrogate}/gu, "\ufffd");
      check(!fields.has(name), `an object in the file has more than one field named ${quote(name)}`);
      fields.set(name, value(depth + 1));
    });
    return { fields };
  }
  return value(1);
}

const quote = (name: string) => JSON.stringify(name.slice(0, 64));

/** A field's type checks a value, given the field's name, and returns it in the form that a replica writes. */
type Type<T = unknown> = (name: string, value: Json) => T;

const string: Type<string> = (name, { string }) => {
  check(string !== undefined && !/\p{Surrogate}/u.test(string), `${name} must be a string of valid Unicode`);
  return string;
};

const bytes: Type = (name, value) => {
  let text = string(name, value).replace(/[\r\n]/g, "");
  if (!/[+/]/.test(text)) text = text.replaceAll("-", "+").replaceAll("_", "/");
  if (!text.includes("=")) text += "=".repeat(-text.length & 3);
  check(toBase64(fromBase64(text)) === text, `${name} must be base64`);
  return text;
};

function integer(low: bigint, limit: bigint): Type {
  return (name, value) => {
    const problem = `${name} must be a whole number from ${low} to ${limit - 1n}`;
    const match = /^-?(?:0|[1-9]\d*)(?:\.(\d+))?(?:e([-+]?\d+))?$/i.exec(value.literal ?? value.string ?? "");
    check(match, problem);
    const [text, fraction = "", exponent = ""] = match;
    const n = !fraction && !exponent && text.length <= 20 ? BigInt(text) : Number(text);
    // Programs that have only floating-point numbers write 1.0 or 1e3.
    const whole = Number(exponent) >= 0 && !/[1-9]/.test(fraction.slice(Number(exponent)));
    check(whole && (typeof n === "bigint" || Number.isSafeInteger(n)) && low <= n && n < limit, problem);
    return Number(n);
  };
}

const enumeration: Type = (name, value) =>
  /^\d+$/.test(value.literal ?? "") ? Number(value.literal) : string(name, value);

function object(types: Record<string, Type>): Type<Record<string, unknown>> {
  const camelCase = (field: string) => field.replace(/_./g, (pair) => pair.slice(1).toUpperCase());
  return (name, value) => {
    check(value.fields, `${name} must be a JSON object`);
    const fields: Record<string, unknown> = {};
    for (const [key, item] of value.fields) {
      const known = Object.entries(types).find(([field]) => key === field || key === camelCase(field));
      // A reader could take an additional field, or the other of two values, for something that was signed.
      check(known, `${name} has the unknown field ${quote(key)}`);
      const [field, type] = known;
      check(!(field in fields), `${field} is given twice`);
      fields[field] = item.literal === "null" ? null : type(field, item);
    }
    return fields;
  };
}

function signatures(types: Record<string, Type>): Type {
  const signature = object({ replica: u32, signature: bytes, ...types });
  const fits = (n: unknown) => typeof n !== "number" || (n >= 0 && Number.isSafeInteger(n));
  return (name, { items }) => {
    check(items && items.length <= MAX_SIGNATURES, `${name} must be a list of at most ${MAX_SIGNATURES} items`);
    return items.map((item) => signature("a signature", item)).filter((fields) => Object.values(fields).every(fits));
  };
}

const [u32, u64, i64] = [integer(0n, 1n << 32n), integer(0n, 1n << 64n), integer(-1n << 63n, 1n << 63n)];
const COMMON = { cluster_id: bytes, epoch: u64, op: bytes, result: bytes, chain: bytes };
const RECEIPT = object({
  ...COMMON,
  client: string,
  number: u64,
  kind: enumeration,
  n: u64,
  tombstone: object({ digest: bytes, size: u64 }),
  signatures: signatures({}),
});
const ANSWER = object({
  ...COMMON,
  voters: u32,
  voters_digest: bytes,
  subject: enumeration,
  nonce: bytes,
  caller: string,
  signatures: signatures({ n: u64, time_us: i64 }),
});

/** Reports whether parseSaved has returned an answer, rather than a receipt. */
export function isAnswer(document: Message): boolean {
  return "nonce" in document.fields;
}

/** Returns the receipt or the answer in a file, which may hold the whole response to a call, or notes beside it. */
export function parseSaved(data: string | Uint8Array): Message {
  check(data.length <= MAX_SIZE, `the file exceeds the limit of ${MAX_SIZE} bytes`);
  const value = parseJson(decodeText(data));

  const proofs = [...(value.fields ?? [])].filter(([name, item]) => /^(answer|receipt)$/i.test(name) && item.fields);
  check(proofs.length <= 1, "the file holds more than one receipt or answer: save each in a file of its own");
  const proof = proofs[0]?.[1] ?? value;

  const { fields } = proof;
  check(fields?.has("signatures"), "the file holds no receipt or answer, on its own or under one of those two names");
  if (!fields?.has("nonce")) return new Message(RECEIPT("the receipt", proof));

  const answer = ANSWER("the answer", proof);
  check(!DATED.includes(answer.subject), 'it is a dated receipt, which only "pbft verify" reads');
  return new Message(answer);
}
