// The canonical encoding of docs/encoding.md, and conversions between bytes and text.

import { check, ConfigError, VerificationError } from "./errors.js";
import { hasSecret } from "./secrets.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Returns a copy of the bytes, or the UTF-8 encoding of the text. */
export function toBytes(data: string | Uint8Array): Uint8Array {
  if (typeof data === "string") return encoder.encode(data);
  // Uint8Array would silently turn a number or a plain object into zeros or into nothing.
  const value = Object(data) as object;
  if (!("length" in value || "byteLength" in value)) {
    throw new ConfigError(`expected a string or a Uint8Array, got a value of type ${typeof data}`);
  }
  return new Uint8Array(data);
}

export function toText(data: Uint8Array): string {
  return decoder.decode(data);
}

/** Makes a text from a server or from the caller safe for a log or a terminal. */
export function printable(text: string): string {
  const shown = text.slice(0, 500);
  if (hasSecret(shown)) return "[not shown, because it may hold a key or a password]";
  return shown.replace(/\p{C}/gu, " ");
}

export function toHex(data: Uint8Array): string {
  return Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function fromHex(text: string): Uint8Array {
  return Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

export function toBase64(data: Uint8Array): string {
  let binary = "";
  for (let i = 0; i < data.length; i += 4096) binary += String.fromCharCode(...data.subarray(i, i + 4096));
  return btoa(binary);
}

export function fromBase64(text: string): Uint8Array {
  let binary: string;
  try {
    binary = atob(text);
  } catch {
    throw new VerificationError("a value is not valid base64");
  }
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export function equal(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}

export function concat(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}

function unsigned(value: number | bigint, size: number): Uint8Array {
  check(value >= 0 && value < 2 ** (8 * size), `${value} does not fit into ${8 * size} bits`);
  const bytes = new Uint8Array(size);
  for (let i = size - 1, rest = BigInt(value); rest > 0; i--, rest >>= 8n) bytes[i] = Number(rest & 0xffn);
  return bytes;
}

export const u8 = (value: number) => unsigned(value, 1);
export const u32 = (value: number) => unsigned(value, 4);
export const u64 = (value: number | bigint) => unsigned(value, 8);

/** Encodes a string or a byte string, which is preceded by its length. */
export function sized(data: string | Uint8Array): Uint8Array {
  const bytes = toBytes(data);
  return concat([u32(bytes.length), bytes]);
}

/** Decodes canonical bytes from an untrusted source. */
export class Reader {
  offset = 0;

  constructor(readonly data: Uint8Array) {}

  take(size: number): Uint8Array {
    check(size <= this.data.length - this.offset, "the canonical bytes end early");
    this.offset += size;
    return this.since(this.offset - size);
  }

  /** Returns the bytes that were read since an earlier offset. */
  since(offset: number): Uint8Array {
    return this.data.subarray(offset, this.offset);
  }

  /** Reads an unsigned integer of the given number of bytes. */
  uint(size: number): number {
    const value = this.take(size).reduce((sum, byte) => sum * 256 + byte, 0);
    check(Number.isSafeInteger(value), "a number is not below 2^53");
    return value;
  }

  sized(): Uint8Array {
    return this.take(this.uint(4));
  }

  list<T>(limit: number, item: () => T): T[] {
    const length = this.uint(4);
    check(length <= limit, `a list has ${length} items, but at most ${limit} are allowed`);
    return Array.from({ length }, item);
  }

  end(): void {
    check(this.offset === this.data.length, "the canonical bytes have trailing data");
  }
}
