// Finds out which request has executed the operation of an idempotency key (docs/reference/signing.md).

import { newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { rawKey } from "./crypto.js";
import { concat, equal, printable, Reader, toBytes, toHex, toText } from "./encoding.js";
import { ConfigError, RefusedError } from "./errors.js";
import { type Key, OPERATION } from "./key.js";
import { fullestReceipt } from "./outcome.js";
import { ERROR } from "./phrases.js";
import { platform } from "./platform.js";
import { isRefused } from "./refusal.js";
import { keyDigest } from "./request.js";
import type { Answer, Receipt } from "./results.js";
import type { Signal } from "./signal.js";

/** Idempotency keys need this version of the rules. */
export const KEYS_SINCE = 7;
export const NO_ROOM =
  "the write was not executed, because the cluster is said to have no room for its idempotency key";

const REST_IS_GONE = "... [the rest of this result is gone]";
const MAX_KEPT = 40;
const DIGEST = 32;
const MAX_KEY = 255;
const OP_DIGEST = 16;
const ADMIN_FINGERPRINT = 10;

export function checkIdempotencyKey(key: unknown): void {
  if (typeof key !== "string" || /[\p{Cc}\p{Cs}]/u.test(key)) {
    throw new ConfigError(`idempotencyKey must be text without control characters, got ${printable(String(key))}`);
  }

  const { length } = toBytes(key);
  if (length < 1 || length > MAX_KEY) {
    throw new ConfigError(`idempotencyKey must have 1 to ${MAX_KEY} bytes, got ${length}`);
  }
}

/** A repeat that is spelt differently gets this too, and a new key would have it executed twice. */
export function explainReused(key: string): string {
  return (
    `the idempotency key "${key}" was already used for another operation, so this one was not executed; an earlier ` +
    "write under this key was executed, so only a different write needs a new key, and a repeat under a new key " +
    "would be executed twice (see docs/api.md#retries)"
  );
}

/** Returns the replicas' answer about an idempotency key. Its result is empty if they do not know the key. */
export async function askAbout(
  { cluster, key, client }: { cluster: Cluster; key: Key; client: string },
  idempotencyKey: string,
  signal: Signal,
): Promise<Answer> {
  let scope = client.replace(/\/.*/s, "");
  // The administrators share a name, but not their keys.
  if (scope === "admin") scope += `/${toHex(rawKey(key.publicKey).subarray(0, ADMIN_FINGERPRINT))}`;

  const op = concat([await keyDigest(idempotencyKey), toBytes(scope)]);
  return cluster.call(signal, (endpoint, signal) => cluster.askAt(endpoint, newQuestion(Subject.KEY, op), signal));
}

/** Reports whether the key that an answer describes belongs to an operation. */
export async function isOf(answer: Answer, op: Uint8Array): Promise<boolean> {
  const digest = await platform.sha256([op]);
  return equal(answer.result.subarray(0, OP_DIGEST), digest.subarray(0, OP_DIGEST));
}

/** Returns the receipt of the request that an answer describes, marked as a repeat. */
export async function firstReceipt(cluster: Cluster, answer: Answer, op: Uint8Array, signal: Signal): Promise<Receipt> {
  const record = new Reader(answer.result.subarray(OP_DIGEST));
  const batch = varint(record);
  const number = varint(record);
  const client = toText(record.take(varint(record)));
  const size = varint(record); // Its lowest bit says that only the result's digest follows.
  const onlyDigest = size % 2 === 1;
  const kept = record.take(onlyDigest ? DIGEST : size / 2);
  const beginning = record.data.slice(record.offset, record.offset + MAX_KEPT); // It needs version 8 of the rules.

  let receipt: Receipt;
  try {
    receipt = await fullestReceipt(cluster, signal, (to, signal) => cluster.receiptAt(to, { client, number }, signal));
  } catch (error) {
    if (!(error instanceof RefusedError)) throw error;

    // The history no longer has it, but the answer proves the execution too.
    const { epoch, signers, proof } = await cluster.withWholeChain(answer, signal);
    receipt = { client, number, kind: OPERATION, op, result: undefined, text: undefined, batch, epoch, signers, proof };
  }

  if (receipt.result) return { ...receipt, repeated: true };

  const result = onlyDigest ? abridged(cluster.config.stateMachine, op, beginning) : kept;
  const repeat = { ...receipt, result, text: result && toText(result), repeated: true };
  return onlyDigest && beginning.length > 0 ? { ...repeat, beginning } : repeat;
}

/** Returns what stands in for a result. Callers look for an error there, but could mistake any other part for data. */
function abridged(application: string | undefined, op: Uint8Array, beginning: Uint8Array): Uint8Array | undefined {
  const text = toText(beginning).replace(/\ufffd$/, ""); // The last character may have been cut in two.
  return text.startsWith(ERROR) && isRefused(application, op, text) ? toBytes(text + REST_IS_GONE) : undefined;
}

/** Reads a number that has seven bits in each byte, beginning with the lowest. */
function varint(reader: Reader): number {
  const byte = reader.uint(1);
  return byte < 128 ? byte : byte - 128 + 128 * varint(reader);
}
