import { fromBase64 } from "./encoding.js";
import { check, VerificationError } from "./errors.js";

/** Each value takes far more memory than its text. This is plenty for the signatures of the largest cluster. */
const MAX_VALUES = 4096;
/** One character beyond ASCII can make a whole string take twice its length. Only names and errors have any. */
const MAX_WIDE_TEXT = 16384;

/** Returns the total length of the names and strings in a value that are not purely ASCII. */
function wideText(root: unknown): number {
  let total = 0;
  const pending = [root];
  while (pending.length > 0) {
    const value = pending.pop();
    if (typeof value === "object" && value !== null) pending.push(...Object.entries(value).flat<unknown[]>());
    else if (typeof value === "string" && /[\u0080-\uffff]/.test(value)) total += value.length;
  }
  return total;
}

/** A JSON object from an untrusted source. As in protobuf, a missing field has the zero value of its type. */
export class Message {
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(value: unknown) {
    check(typeof value === "object" && value !== null && !Array.isArray(value), "expected a JSON object");
    this.fields = value as Record<string, unknown>;
  }

  static parse(text: string): Message {
    check(text.split(/[,[{]/, MAX_VALUES).length < MAX_VALUES, `the JSON has ${MAX_VALUES} values or more`);
    let message;
    try {
      message = new Message(JSON.parse(text));
    } catch {
      throw new VerificationError("expected a JSON object"); // The parser's error would keep the whole text.
    }

    if (text.length > MAX_WIDE_TEXT) {
      check(wideText(message.fields) <= MAX_WIDE_TEXT, "the JSON has too much text that is not in ASCII");
    }
    return message;
  }

  has(name: string): boolean {
    return this.fields[name] !== undefined && this.fields[name] !== null;
  }

  flag(name: string): boolean {
    return this.fields[name] === true;
  }

  string(name: string): string {
    const value = this.fields[name] ?? "";
    check(typeof value === "string" && !/\p{Surrogate}/u.test(value), `${name} must be a string`);
    return value;
  }

  bytes(name: string): Uint8Array {
    return fromBase64(this.string(name));
  }

  uint(name: string): number {
    const field = this.fields[name] ?? 0;
    const value = typeof field === "string" && /^\d+$/.test(field) ? Number(field) : field;
    check(
      typeof value === "number" && Number.isSafeInteger(value) && value >= 0,
      `${name} must be a whole number below 2^53`,
    );
    return value;
  }

  strings(name: string): string[] {
    return this.#list(name).map((item) => new Message({ item }).string("item"));
  }

  uints(name: string): number[] {
    return this.#list(name).map((item) => new Message({ [name]: item }).uint(name));
  }

  /** Returns the number of an enum value, which may be given by name. */
  choice(name: string, names: readonly string[]): number {
    const index = names.findIndex((value, i) => this.fields[name] === value || (this.fields[name] ?? 0) === i);
    check(index >= 0, `${name} has an unknown value`);
    return index;
  }

  message(name: string): Message {
    return new Message(this.fields[name] ?? {});
  }

  messages(name: string): Message[] {
    return this.#list(name).map((item) => new Message(item));
  }

  #list(name: string): unknown[] {
    const value = this.fields[name] ?? [];
    check(Array.isArray(value), `${name} must be a list`);
    return value;
  }
}
