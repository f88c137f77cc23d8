// The canonical encoding of docs/internals/encoding.md, and conversions between bytes and text.

import { check, ConfigError, VerificationError } from "./errors.js";
import { hasSecret } from "./secrets.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** V8 keeps this many bytes on its heap. An array that is larger, or that TextEncoder returns, costs far more. */
const SMALL_ARRAY = 64;

/** A function can take this many arguments on any platform. */
const MAX_ARGUMENTS = 8192;

/** Returns a copy of the bytes, or the UTF-8 encoding of the text. */
export function toBytes(data: string | Uint8Array): Uint8Array {
  if (typeof data === "string") return encodeText(data);
  if (data instanceof Uint8Array) return new Uint8Array(data);
  return foreignBytes(data);
}

function encodeText(text: string): Uint8Array {
  if (text.length > SMALL_ARRAY) return encoder.encode(text);

  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return encoder.encode(text);
    bytes[i] = code;
  }
  return bytes;
}

/** Accepts the other containers of bytes. Uint8Array would silently turn anything else into zeros or into nothing. */
function foreignBytes(data: unknown): Uint8Array {
  const kind = Object.prototype.toString.call(data).slice("[object ".length, -1);
  if (kind.endsWith("ArrayBuffer")) return new Uint8Array(data as ArrayBuffer).slice();
  if (kind === "Int8Array") return new Uint8Array(data as Int8Array);
  if (!["Array", "Uint8Array", "Uint8ClampedArray"].includes(kind)) {
    throw new ConfigError(`expected a string or a Uint8Array, got a value of type ${kind}`);
  }

  const elements = Array.from(data as ArrayLike<unknown>);
  const index = elements.findIndex((element) => typeof element !== "number" || element !== (element & 255));
  if (index >= 0) {
    const remedy = "join the parts of a key into a string, and encode a value, for example with JSON.stringify";
    throw new ConfigError(`an array must consist of bytes from 0 to 255, but element ${index} is not one: ${remedy}`);
  }
  return Uint8Array.from(elements as number[]);
}

export function toText(data: Uint8Array): string {
  return decoder.decode(data);
}

/** Shows a caller's value in a message, so that the string "60" can be told from the number. */
export function quoted(value: unknown): string {
  const text = printable(String(value));
  return typeof value === "string" ? `"${text}"` : text;
}

/** Makes a text from a server or from the caller safe for a log or a terminal. */
export function printable(text: string): string {
  const shown = [...text.slice(0, 500)].join(""); // A mere slice would keep the whole text.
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
  for (let i = 0; i < data.length; i += MAX_ARGUMENTS) {
    // Spreading the bytes would take several times as long.
    binary += Reflect.apply(String.fromCharCode, undefined, data.subarray(i, i + MAX_ARGUMENTS)) as string;
  }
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
  for (let i = 0; i < binary.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export function equal(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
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
  const fits = value >= 0 && value < 2 ** (8 * size);
  if (!fits) throw new VerificationError(`${value} does not fit into ${8 * size} bits`);

  const bytes = new Uint8Array(size);
  if (Number.isSafeInteger(value)) {
    for (let i = size - 1, rest = Number(value); rest > 0; i--, rest = Math.floor(rest / 256)) bytes[i] = rest % 256;
  } else {
    for (let i = size - 1, rest = BigInt(value); rest > 0; i--, rest >>= 8n) bytes[i] = Number(rest & 0xffn);
  }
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

  constructor(
    readonly data: Uint8Array,
    readonly size = data.length,
  ) {}

  take(size: number): Uint8Array {
    check(size <= this.size - this.offset, "the canonical bytes end early");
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

  /** Reads the length of a list. */
  count(limit: number): number {
    const length = this.uint(4);
    check(length <= limit, `a list has ${length} items, but at most ${limit} are allowed`);
    return length;
  }

  list<T>(limit: number, item: () => T): T[] {
    return Array.from({ length: this.count(limit) }, item);
  }

  end(): void {
    check(this.offset === this.size, "the canonical bytes have trailing data");
  }
}

/** Decodes base64 only as it is read, so that a long text costs neither one long pause nor a copy. */
export class Base64Reader extends Reader {
  constructor(
    readonly text: string,
    readonly largest: number,
  ) {
    const padding = text.slice(-2).split("=").length - 1;
    super(new Uint8Array(), Math.floor(((text.length - padding) * 3) / 4));
  }

  /** Returns a copy, so a part that is kept does not keep the whole. */
  override since(offset: number): Uint8Array {
    const size = this.offset - offset;
    check(size <= this.largest, `a field has ${size} bytes, but at most ${this.largest} are allowed`);

    // Four characters stand for three bytes.
    const digits = this.text.slice(Math.floor(offset / 3) * 4, Math.ceil(this.offset / 3) * 4);
    const data = fromBase64(digits).slice(offset % 3, (offset % 3) + size);
    check(data.length === size, "a value is not valid base64");
    return data;
  }
}
