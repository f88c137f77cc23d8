// Gives callers stored bytes as text only if that loses nothing, because they may well store the text again.

import { equal, toBytes, toText } from "./encoding.js";
import { ApplicationError } from "./errors.js";
import type { Answer, Receipt } from "./results.js";

/** Reports whether decoding has replaced some bytes. The character that replaces them may also have been stored. */
function isDamaged(text: string | undefined, bytes: Uint8Array | undefined): boolean {
  return !!bytes && !!text?.includes("\ufffd") && !equal(toBytes(text), bytes);
}

/** This is no PbftError, because those say whether the call has been executed, and it has. */
function notText(instead: string): TypeError {
  return new TypeError(`the bytes are not UTF-8, so they cannot be returned as text: use ${instead}`);
}

/** Decodes a value, or throws an error that names the call which returns its bytes. */
export function exactText(bytes: Uint8Array, instead: string): string {
  const text = toText(bytes);
  if (isDamaged(text, bytes)) throw notText(instead);
  return text;
}

/**
 * Makes a property with a text, or a list of texts, throw when it is read, if another property has bytes that it does
 * not match. The call itself must not fail, since it may have written, and its caller may want only the bytes.
 */
export function guardText<T extends object>(record: T, text: keyof T, bytes: keyof T & string): T {
  const texts = [record[text]].flat() as (string | undefined)[];
  const originals = [record[bytes]].flat() as (Uint8Array | undefined)[];
  if (!texts.some((decoded, i) => isDamaged(decoded, originals[i]))) return record;

  const get = () => {
    throw notText(bytes);
  };
  return Object.defineProperty(record, text, { get, enumerable: false }); // The record can still be logged.
}

/** Guards the text of a call's result, also where that is a refusal. */
export async function guardResult<T extends Receipt | Answer>(call: Promise<T>): Promise<T> {
  try {
    return guardText(await call, "text", "result");
  } catch (error) {
    if (error instanceof ApplicationError) guardText(error.outcome, "text", "result");
    throw error;
  }
}
