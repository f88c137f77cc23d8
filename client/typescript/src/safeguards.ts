// Refuses the options of a write if ignoring one of them would drop a safeguard. JavaScript has no compiler that would.

import { printable } from "./encoding.js";
import { ConfigError } from "./errors.js";

/** The patterns match an option's name as lower-case words, such as "if not exists" for ifNotExists. */
const SAFEGUARDS = [
  {
    what: "an idempotency key",
    patterns: [/i[dn]+e[mn]+p[oe]|\bidem|\bdedup|^once\b/],
    advice: "submit, put, delete, cas, add and atomic take idempotencyKey",
  },
  {
    what: "an expiry",
    patterns: [/\bttl|ttl\b|expir|^exp$|^(ex|px)( ?at)?$/, /^(lease|life ?(time|span)|max ?age|time ?to ?live|valid )/],
    advice: "put, add, lock and the steps of atomic take ttlSeconds",
  },
  {
    what: "a condition",
    patterns: [
      /\b(pre)?cond(s?\b|i?t)|exists?\b|^(only ?)?if(\b|no|match|absent)/,
      /^(unless|when|where|nx|xx|cas|checks|guards?|compare|versionstamp)$/,
      /^(expect(ed)?|prev(ious)?|old|min(imum)?|max(imum)?)( ?value| ?version)?$/,
    ],
    advice: "atomic takes conditions, and add takes min",
  },
];

/** Every call has these options. */
const COMMON = ["timeout", "signal", "check"];

function wordsOf(name: string): string {
  const parted = name.replace(/([a-z\d])([A-Z])/g, "$1 $2").toLowerCase();
  return parted.replace(/[^a-z]+/g, " ").trim();
}

/**
 * Returns a plain copy of the options that a method obeys, including those that are inherited. Any other option is
 * ignored, unless it looks like a condition, an expiry or an idempotency key.
 */
export function checkOptions<T extends object>(method: string, options: T, ...own: string[]): T {
  const given = options as Record<string, unknown>;
  const kind = Object.prototype.toString.call(options).slice("[object ".length, -1);
  if (kind !== "Object") {
    throw new ConfigError(`the options of ${method} must be an object such as { timeout: 5000 }, got ${kind}`);
  }
  if (typeof given.check === "object" && given.check !== null) {
    throw new ConfigError("check must be true or false: atomic takes conditions");
  }

  const obeyed = [...COMMON, ...own];
  refuseSafeguards(method, given, obeyed);

  const copy: Record<string, unknown> = {};
  for (const name of obeyed) copy[name] = given[name];
  return copy as T;
}

/** Refuses the safeguards in any arguments beyond the number that a method takes. */
export function checkSurplus(method: string, given: ArrayLike<unknown>, taken: number): void {
  if (given.length <= taken) return;
  for (const surplus of Array.from(given).slice(taken)) {
    if (typeof surplus !== "object" || surplus === null) continue;
    refuseSafeguards(method, surplus, [], `put all options into one object, as argument ${taken}`);
  }
}

function refuseSafeguards(method: string, options: object, obeyed: string[], advice?: string): void {
  for (const name in options) {
    if (obeyed.includes(name) || (options as Record<string, unknown>)[name] === undefined) continue;
    const words = wordsOf(name);
    const meant = SAFEGUARDS.find(({ patterns }) => patterns.some((pattern) => pattern.test(words)));
    if (meant) {
      const problem = `${method} would ignore the option "${printable(name)}", which looks like ${meant.what}`;
      throw new ConfigError(`${problem}: ${advice ?? meant.advice}`);
    }
  }
}
