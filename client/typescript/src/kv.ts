// The commands and the results of the kv application, and the convention for an application's errors.

import { concat, printable, toBytes, toText } from "./encoding.js";
import { ApplicationError, ConfigError } from "./errors.js";
import type { Answer, Receipt } from "./results.js";

const MAX_KEY = 1024;
const SPACE = 0x20;

type Read = (op: Uint8Array, check: boolean) => Promise<Answer>;

/** Throws an error if the application has refused an operation, by the same rule as `pbft submit`. */
export function checkResult(op: Uint8Array, outcome: Receipt | Answer): void {
  if (!outcome.text?.startsWith("ERROR ")) return;
  // The result of a get is a stored value, which may itself begin with ERROR.
  if (/^get [^ ]+$/.test(toText(op)) && !outcome.text.startsWith("ERROR the values of this batch have ")) return;
  throw new ApplicationError(`the application has refused the operation: ${printable(outcome.text)}`, outcome);
}

export function command(name: string, key: string | Uint8Array, ...rest: (string | Uint8Array)[]): Uint8Array {
  const [bytes, least] = [toBytes(key), name === "list" ? 0 : 1];
  if (bytes.length < least || bytes.length > MAX_KEY) {
    throw new ConfigError(`a key must have between ${least} and ${MAX_KEY} bytes, got ${bytes.length}`);
  }
  if (bytes.includes(SPACE)) throw new ConfigError(`a key must not contain a space, got "${printable(toText(bytes))}"`);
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
    keys.push(...page.text.split(" ").slice(1));
    if (firstWord(page, "OK", "MORE") === "OK") return keys;
    op = command("list", prefix, page.result.subarray(page.result.lastIndexOf(SPACE) + 1));
  }
}
