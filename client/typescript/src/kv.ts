// The commands and the results of the kv application, and the errors for an application's refusals.

import { concat, equal, fromBase64, printable, toBase64, toBytes, toText, u8 } from "./encoding.js";
import { ApplicationError, ConfigError, explainRepeat } from "./errors.js";
import { ERROR, LACKS_FIELD, LACKS_JSON, LIST_NEEDS_JSON, UNMET } from "./phrases.js";
import { NEEDS_KV } from "./reads.js";
import { isRefused, MAX_KEY, mayBeStore, SPACE } from "./refusal.js";
import type { Answer, Receipt } from "./results.js";

/** This is ErrMalformed in internal/etcd/op. */
const ETCD_MALFORMED = 65;
const ETCD_IGNORES = "this cluster runs the application etcd, which ignores such operations: use a client for etcd";
const SEPARATOR = u8(SPACE);
/** As in Python, a byte of a key that is not UTF-8 appears in text as this surrogate plus the byte. */
const ESCAPE = 0xdc00;
const OLD_RULES = "the cluster's rules are too old for this operation: raise its rules_version (see docs/upgrade.md)";

// These send an operation of the store, and return its outcome even if that is a refusal, for the caller to interpret.
export type Read = (op: Uint8Array) => Promise<Answer>;
export type Submit = (op: Uint8Array) => Promise<Receipt>;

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

/** Refuses a call of the store if the application is another, which would take its text for something else. */
export function checkStore(application: string | undefined): void {
  if (mayBeStore(application)) return;
  const calls = application === "etcd" ? "a client for etcd" : "submit and read";
  throw new ConfigError(`${NEEDS_KV}, but the state_machine of this one is ${application}: use ${calls}`);
}

/** Throws an error if the application has ignored an operation or, with `check`, if it has refused it. */
export function checkResult(application: string | undefined, outcome: Receipt | Answer, check: boolean): void {
  if (application === "etcd") return checkEtcdResult(outcome, check);

  const result = remainsOf(outcome);
  if (check && isRefused(application, outcome.op ?? new Uint8Array(), result)) {
    throw refusal(describeRefusal(application, result), outcome);
  }
}

function beginningOf(outcome: Receipt | Answer): Uint8Array {
  return ("beginning" in outcome ? outcome.beginning : undefined) ?? new Uint8Array();
}

/** Returns a result, or what is left of it. */
function remainsOf(outcome: Receipt | Answer): string {
  return outcome.text ?? toText(beginningOf(outcome));
}

function checkEtcdResult(outcome: Receipt | Answer, check: boolean): void {
  // A result begins with one byte each for the version, the kind of operation and the error.
  const code = (outcome.result ?? beginningOf(outcome))[2];
  if (code === ETCD_MALFORMED) throw new ApplicationError(ETCD_IGNORES, outcome);
  if (code && check) {
    throw refusal(`the application etcd has refused the operation with its error ${code}`, outcome);
  }
}

function describeRefusal(application: string | undefined, result: string): string {
  const status = UNMET.exec(result)?.[1]; // The rest may be a stored value, which does not belong in a log.
  if (status) return `nothing has changed, because a condition, a min or a cas does not hold: ${status}`;

  const problem = `the application has refused the operation: ${printable(result)}`;
  const lacksField = application === "kv" && LACKS_FIELD.test(result);
  return lacksField ? `${problem}; unless that field is a mistake, ${OLD_RULES}` : problem;
}

/** Throws an error for a refusal other than an unmet condition, which the calls of the store report themselves. */
function checkError(outcome: Receipt | Answer): void {
  checkResult("kv", outcome, remainsOf(outcome).startsWith(ERROR));
}

function refusal(problem: string, outcome: Receipt | Answer): ApplicationError {
  return new ApplicationError(explainRepeat(problem, outcome), outcome);
}

function checkUnicode(data: string | Uint8Array): void {
  if (typeof data === "string" && /\p{Surrogate}/u.test(data)) {
    throw new ConfigError("the text has a lone surrogate: pass bytes instead");
  }
}

export function encodeKey(key: string | Uint8Array): Uint8Array {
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
  checkError(outcome);
  const [word = ""] = (outcome.text ?? "").split(" ", 1);
  if (expected.includes(word)) return word;
  throw notKv(outcome);
}

function notKv(outcome: Receipt | Answer): ApplicationError {
  const shown = printable(remainsOf(outcome));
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

/**
 * Returns the result of an operation in the JSON form, or throws an error if it begins with ERROR. If only the
 * beginning of the result is left, so is only its status.
 */
export function jsonResult(outcome: Receipt | Answer): JsonResult {
  checkJsonForm(outcome);
  checkError(outcome);

  const status = /^{"status":"(OK|NOT_FOUND|MISMATCH)"/.exec(toText(beginningOf(outcome)))?.[1];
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
    const { value } = jsonResult(await read(jsonCommand("get", { key })));
    return value === undefined ? undefined : decodeData(value);
  }

  const { result, text } = await read(textCommand("get", key));
  if (text !== "NOT_FOUND" && !text.startsWith(ERROR)) return result;
  // That text may be the stored value. This command changes nothing, and its result is never ambiguous.
  const answer = await read(textCommand("cas", key, "NOT_FOUND", "NOT_FOUND"));
  const word = firstWord(answer, "MISMATCH", "OK", "NOT_FOUND");
  if (word === "MISMATCH") return answer.result.slice(word.length + 1);
  return word === "OK" ? toBytes("NOT_FOUND") : undefined;
}

export async function putValue(submit: Submit, name: string | Uint8Array, data: string | Uint8Array): Promise<Receipt> {
  const key = checkedKey(name);
  const value = checkedValue(data);
  if (needsJson(key)) {
    const receipt = await submit(jsonCommand("put", { key, value }));
    jsonResult(receipt);
    return receipt;
  }

  const receipt = await submit(textCommand("put", key, value));
  firstWord(receipt, "OK");
  return receipt;
}

export async function deleteKey(submit: Submit, name: string | Uint8Array): Promise<boolean> {
  const key = checkedKey(name);
  if (needsJson(key)) return jsonResult(await submit(jsonCommand("delete", { key }))).status === "OK";
  return firstWord(await submit(textCommand("delete", key)), "OK", "NOT_FOUND") === "OK";
}

export async function swapValue(
  submit: Submit,
  key: string | Uint8Array,
  old: string | Uint8Array | null,
  value: string | Uint8Array,
): Promise<boolean> {
  const fields = { key: checkedKey(key), old: old === null ? null : checkedValue(old), new: checkedValue(value) };
  return jsonResult(await submit(jsonCommand("cas", fields))).status === "OK";
}

/** Returns a page of keys, and whether more follow. */
export async function keysAfter(read: Read, prefix: Uint8Array, after: Uint8Array) {
  if (!needsJson(prefix) && !needsJson(after)) {
    const page = await read(textCommand("list", prefix, after));
    if (!page.text.startsWith(LIST_NEEDS_JSON)) {
      return { keys: decodeKeys(page.result).split(" ").slice(1), more: firstWord(page, "OK", "MORE") === "MORE" };
    }
  }

  const { keys = [], more } = jsonResult(await read(jsonCommand("list", { prefix, after })));
  return { keys: keys.map((key) => decodeKeys(decodeData(key))), more };
}
