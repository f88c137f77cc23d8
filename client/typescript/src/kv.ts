// The commands and the results of the kv application, and the convention for an application's errors.

import { concat, equal, printable, toBytes, toText, u8 } from "./encoding.js";
import { ApplicationError, ConfigError } from "./errors.js";
import type { Answer, Receipt } from "./results.js";

const MAX_KEY = 1024;
/** This is ErrMalformed in internal/etcd/op. */
const ETCD_MALFORMED = 65;
const ETCD_IGNORES = "this cluster runs the application etcd, which ignores such operations: use a client for etcd";
const SPACE = 0x20;
/** As in Python, a byte of a key that is not UTF-8 appears in text as this surrogate plus the byte. */
const ESCAPE = 0xdc00;

type Read = (op: Uint8Array, check: boolean) => Promise<Answer>;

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
    throw new ApplicationError(`the application etcd has refused the operation with its error ${code}`, outcome);
  }
}

/** Applies the same rule as `pbft submit`. */
function checkTextResult(application: string | undefined, outcome: Receipt | Answer): void {
  if (!outcome.text?.startsWith("ERROR ")) return;
  // The result of a get is a stored value, which may itself begin with ERROR. In a program, it is an error.
  const isGet = application !== "program" && /^get [^ ]+$/.test(toText(outcome.op ?? new Uint8Array()));
  if (isGet && !outcome.text.startsWith("ERROR the values of this batch have ")) return;
  throw new ApplicationError(`the application has refused the operation: ${printable(outcome.text)}`, outcome);
}

function checkUnicode(data: string | Uint8Array): void {
  if (typeof data === "string" && /\p{Surrogate}/u.test(data)) {
    throw new ConfigError("the text has a lone surrogate: pass bytes instead");
  }
}

function encodeKey(key: string | Uint8Array): Uint8Array {
  if (typeof key !== "string") return toBytes(key);
  const parts = key.split(/([\udc80-\udcff])/u).map((part, i) => (i % 2 ? u8(part.charCodeAt(0) - ESCAPE) : part));
  parts.forEach(checkUnicode);
  return concat(parts.map(toBytes));
}

function decodeKeys(bytes: Uint8Array): string {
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

export function command(name: string, key: string | Uint8Array, ...rest: (string | Uint8Array)[]): Uint8Array {
  const [bytes, least] = [encodeKey(key), name === "list" ? 0 : 1];
  if (bytes.length < least || bytes.length > MAX_KEY) {
    throw new ConfigError(`a key must have between ${least} and ${MAX_KEY} bytes, got ${bytes.length}`);
  }
  if (bytes.includes(SPACE)) throw new ConfigError(`a key must not contain a space, got "${printable(toText(bytes))}"`);
  rest.forEach(checkUnicode);
  return concat([name, " ", bytes, ...rest.flatMap((word) => [" ", word])].map(toBytes));
}

/** Returns the first word of a result, which must be one of those expected. */
export function firstWord(outcome: Receipt | Answer, ...expected: string[]): string {
  const text = outcome.text ?? "";
  const [word = ""] = text.split(" ", 1);
  if (expected.includes(word)) return word;
  throw new ApplicationError(`this call needs the kv application, but the result was "${printable(text)}"`, outcome);
}

export async function getValue(read: Read, key: string | Uint8Array): Promise<Uint8Array | undefined> {
  const { result, text } = await read(command("get", key), false);
  if (text !== "NOT_FOUND" && !text.startsWith("ERROR ")) return result;
  // That text may be the stored value. This command changes nothing, and its result is never ambiguous.
  const answer = await read(command("cas", key, "NOT_FOUND", "NOT_FOUND"), true);
  const word = firstWord(answer, "MISMATCH", "OK", "NOT_FOUND");
  if (word === "MISMATCH") return answer.result.slice(word.length + 1);
  return word === "OK" ? toBytes("NOT_FOUND") : undefined;
}

export async function listKeys(read: Read, prefix: string | Uint8Array): Promise<string[]> {
  const keys: string[] = [];
  for (let op = command("list", prefix); ;) {
    const page = await read(op, true);
    keys.push(...decodeKeys(page.result).split(" ").slice(1));
    if (firstWord(page, "OK", "MORE") === "OK") return keys;
    op = command("list", prefix, page.result.subarray(page.result.lastIndexOf(SPACE) + 1));
  }
}
