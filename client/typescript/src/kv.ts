// The commands and the results of the kv application, and the convention for an application's errors.

import { concat, equal, fromBase64, printable, toBase64, toBytes, toText, u8 } from "./encoding.js";
import { ApplicationError, ConfigError, explainRepeat } from "./errors.js";
import { BATCH_FULL, ERROR, LACKS_FIELD, LACKS_JSON, LIST_NEEDS_JSON } from "./phrases.js";
import type { Answer, Receipt } from "./results.js";

const MAX_KEY = 1024;
/** This is ErrMalformed in internal/etcd/op. */
const ETCD_MALFORMED = 65;
const ETCD_IGNORES = "this cluster runs the application etcd, which ignores such operations: use a client for etcd";
const SPACE = 0x20;
const SEPARATOR = u8(SPACE);
/** As in Python, a byte of a key that is not UTF-8 appears in text as this surrogate plus the byte. */
const ESCAPE = 0xdc00;
const OLD_RULES = "the cluster's rules are too old for this operation: raise its rules_version (see docs/upgrade.md)";

export type Read = (op: Uint8Array, check: boolean) => Promise<Answer>;
export type Submit = (op: Uint8Array, check: boolean) => Promise<Receipt>;

/** A key or a value in the JSON form of docs/kv.md. */
export type Data = string | { base64: string };

interface JsonResult {
  status: string;
  value?: Data;
  keys?: Data[];
  more?: boolean;
  values?: (Data | null)[];
  condition?: number;
  step?: number;
}

/** Refuses an operation that the application would ignore. Once it is signed, a refusal would prove nothing. */
export function checkOperation(application: string | undefined, op: Uint8Array): void {
  // The operations of etcd begin with a small version number.
  if (application === "etcd" && (op[0] ?? 0) >= SPACE) throw new ConfigError(ETCD_IGNORES);
}

/** Throws an error if the application has ignored an operation or, with `check`, if it has refused it. */
export function checkResult(application: string | undefined, outcome: Receipt | Answer, check: boolean): void {
  if (application === "etcd") checkEtcdResult(outcome, check);
  else if (check) checkTextResult(application, outcome);
}

function checkEtcdResult(outcome: Receipt | Answer, check: boolean): void {
  // A result begins with one byte each for the version, the kind of operation and the error.
  const code = outcome.result?.[2];
  if (code === ETCD_MALFORMED) throw new ApplicationError(ETCD_IGNORES, outcome);
  if (code && check) {
    throw refusal(`the application etcd has refused the operation with its error ${code}`, outcome);
  }
}

/** Applies the same rule as `pbft submit`. */
function checkTextResult(application: string | undefined, outcome: Receipt | Answer): void {
  if (!outcome.text?.startsWith(ERROR)) return;
  // The result of a get is a stored value, which may itself begin with ERROR. In a program, it is an error.
  const isGet = application !== "program" && /^get [^ ]+$/.test(toText(outcome.op ?? new Uint8Array()));
  if (isGet && !outcome.text.startsWith(BATCH_FULL)) return;

  let problem = `the application has refused the operation: ${printable(outcome.text)}`;
  if (application === "kv" && LACKS_FIELD.test(outcome.text)) {
    problem += `; unless that field is a mistake, ${OLD_RULES}`;
  }
  throw refusal(problem, outcome);
}

function refusal(problem: string, outcome: Receipt | Answer): ApplicationError {
  return new ApplicationError(explainRepeat(problem, outcome), outcome);
}

function checkUnicode(data: string | Uint8Array): void {
  if (typeof data === "string" && /\p{Surrogate}/u.test(data)) {
    throw new ConfigError("the text has a lone surrogate: pass bytes instead");
  }
}

function encodeKey(key: string | Uint8Array): Uint8Array {
  if (typeof key !== "string") return toBytes(key);
  if (!/\p{Surrogate}/u.test(key)) return toBytes(key);

  const parts = key.split(/([\udc80-\udcff])/u).map((part, i) => (i % 2 ? u8(part.charCodeAt(0) - ESCAPE) : part));
  parts.forEach(checkUnicode);
  return concat(parts.map(toBytes));
}

export function decodeKeys(bytes: Uint8Array): string {
  let text = toText(bytes);
  if (!text.includes("\ufffd")) return text;
  text = "";
  for (let i = 0; i < bytes.length;) {
    const [character = ""] = toText(bytes.subarray(i, i + 4));
    const encoded = toBytes(character);
    const valid = equal(encoded, bytes.subarray(i, i + encoded.length));
    text += valid ? character : String.fromCharCode(ESCAPE + (bytes[i] ?? 0));
    i += valid ? encoded.length : 1;
  }
  return text;
}

export function checkedKey(key: string | Uint8Array, least = 1): Uint8Array {
  const bytes = encodeKey(key);
  if (bytes.length < least || bytes.length > MAX_KEY) {
    throw new ConfigError(`a key must have between ${least} and ${MAX_KEY} bytes, got ${bytes.length}`);
  }
  return bytes;
}

export function checkedValue(value: string | Uint8Array): Uint8Array {
  checkUnicode(value);
  return toBytes(value);
}

/** Reports whether the text form cannot express a key. That form is preferred, because every cluster has it. */
function needsJson(key: Uint8Array): boolean {
  return key.includes(SPACE);
}

function textCommand(op: string, ...words: (string | Uint8Array)[]): Uint8Array {
  return concat([
    toBytes(op),
    ...words.flatMap((word) => [SEPARATOR, typeof word === "string" ? toBytes(word) : word]),
  ]);
}

/** Returns the first word of a result, which must be one of those expected. */
function firstWord(outcome: Receipt | Answer, ...expected: string[]): string {
  const [word = ""] = (outcome.text ?? "").split(" ", 1);
  if (expected.includes(word)) return word;
  throw notKv(outcome);
}

function notKv(outcome: Receipt | Answer): ApplicationError {
  const shown = printable(outcome.text ?? "");
  return new ApplicationError(`this call needs the kv application, but the result was "${shown}"`, outcome);
}

function jsonCommand(op: string, fields: Record<string, Uint8Array | null>): Uint8Array {
  const command: Record<string, Data | null> = { op };
  for (const [name, bytes] of Object.entries(fields)) command[name] = bytes && encodeData(bytes);
  return toBytes(JSON.stringify(command));
}

export function encodeData(bytes: Uint8Array): Data {
  // Bytes that are not UTF-8 have become U+FFFD, and control characters would grow sixfold in a string.
  const text = toText(bytes);
  return /[^\t\n\r -\ufffc]/.test(text) ? { base64: toBase64(bytes) } : text;
}

export function decodeData(data: Data): Uint8Array {
  return typeof data === "string" ? toBytes(data) : fromBase64(data.base64);
}

/** Reports whether the rules are too old for an operation that the library has built, and whose fields are valid. */
export function hasOldRules({ text = "" }: Receipt | Answer): boolean {
  return LACKS_JSON.test(text) || LACKS_FIELD.test(text);
}

/** Throws an error if the cluster has not understood an operation in the JSON form. */
function checkJsonForm(outcome: Receipt | Answer): void {
  if (!hasOldRules(outcome)) return;

  // Programs expect a ConfigError from the first operations in that form, which all begin with their verb.
  if (/^{"op":"(?!atomic)/.test(toText(outcome.op ?? new Uint8Array()))) throw new ConfigError(OLD_RULES);
  throw refusal(OLD_RULES, outcome);
}

/** Submits an operation in the JSON form. */
export async function submitJson(submit: Submit, op: Uint8Array): Promise<Receipt> {
  try {
    return await submit(op, true);
  } catch (error) {
    if (error instanceof ApplicationError) checkJsonForm(error.outcome);
    throw error;
  }
}

/**
 * Returns the result of an operation in the JSON form, or throws an error if it was refused. If only the beginning of
 * the result is left, so is only its status.
 */
export function jsonResult(outcome: Receipt | Answer): JsonResult {
  checkJsonForm(outcome);
  checkTextResult("kv", outcome);

  const beginning = "beginning" in outcome ? outcome.beginning : undefined;
  const status = beginning && /^{"status":"(OK|NOT_FOUND|MISMATCH)"/.exec(toText(beginning))?.[1];
  if (status) return { status };

  let result;
  try {
    result = JSON.parse(outcome.text ?? "") as JsonResult | null;
  } catch {
    throw notKv(outcome);
  }
  if (!result || !["OK", "NOT_FOUND", "MISMATCH", "BELOW_MIN"].includes(result.status)) throw notKv(outcome);
  return result;
}

export async function getValue(read: Read, key: Uint8Array): Promise<Uint8Array | undefined> {
  if (needsJson(key)) {
    const { value } = jsonResult(await read(jsonCommand("get", { key }), false));
    return value === undefined ? undefined : decodeData(value);
  }

  const { result, text } = await read(textCommand("get", key), false);
  if (text !== "NOT_FOUND" && !text.startsWith(ERROR)) return result;
  // That text may be the stored value. This command changes nothing, and its result is never ambiguous.
  const answer = await read(textCommand("cas", key, "NOT_FOUND", "NOT_FOUND"), true);
  const word = firstWord(answer, "MISMATCH", "OK", "NOT_FOUND");
  if (word === "MISMATCH") return answer.result.slice(word.length + 1);
  return word === "OK" ? toBytes("NOT_FOUND") : undefined;
}

export async function putValue(submit: Submit, name: string | Uint8Array, data: string | Uint8Array): Promise<Receipt> {
  const key = checkedKey(name);
  const value = checkedValue(data);
  if (needsJson(key)) {
    const receipt = await submitJson(submit, jsonCommand("put", { key, value }));
    jsonResult(receipt);
    return receipt;
  }

  const receipt = await submit(textCommand("put", key, value), true);
  firstWord(receipt, "OK");
  return receipt;
}

export async function deleteKey(submit: Submit, name: string | Uint8Array): Promise<boolean> {
  const key = checkedKey(name);
  if (needsJson(key)) return jsonResult(await submitJson(submit, jsonCommand("delete", { key }))).status === "OK";
  return firstWord(await submit(textCommand("delete", key), true), "OK", "NOT_FOUND") === "OK";
}

export async function swapValue(
  submit: Submit,
  key: string | Uint8Array,
  old: string | Uint8Array | null,
  value: string | Uint8Array,
): Promise<boolean> {
  const fields = { key: checkedKey(key), old: old === null ? null : checkedValue(old), new: checkedValue(value) };
  return jsonResult(await submitJson(submit, jsonCommand("cas", fields))).status === "OK";
}

export async function listKeys(read: Read, prefix: string | Uint8Array): Promise<string[]> {
  const start = checkedKey(prefix, 0);
  const keys: string[] = [];
  for (;;) {
    const page = await keysAfter(read, start, encodeKey(keys.at(-1) ?? ""));
    keys.push(...page.keys);
    if (!page.more) return keys;
  }
}

/** Returns a page of keys, and whether more follow. */
async function keysAfter(read: Read, prefix: Uint8Array, after: Uint8Array) {
  if (!needsJson(prefix) && !needsJson(after)) {
    const page = await read(textCommand("list", prefix, after), false);
    if (!page.text.startsWith(LIST_NEEDS_JSON)) {
      checkTextResult("kv", page);
      return { keys: decodeKeys(page.result).split(" ").slice(1), more: firstWord(page, "OK", "MORE") === "MORE" };
    }
  }

  const { keys = [], more } = jsonResult(await read(jsonCommand("list", { prefix, after }), false));
  return { keys: keys.map((key) => decodeKeys(decodeData(key))), more };
}
