// Reads the values that pbft.yaml may spell in several ways, as the replicas do.

import { keyFromRaw, rawKey } from "./crypto.js";
import { fromHex } from "./encoding.js";

const SSH_KEY = /^ssh-ed25519\s+(AAAAC3NzaC1lZDI1NTE5AAAAI[A-P][A-Za-z0-9+/]{42})(?!\S|.* AAAA)/s;

const LONGEST_SETTING = 3600;
const AMOUNT = /\+?((?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)(?:(ms|milli|[nuµμ]s|[smh])[a-z]*|$)/g;
const SECONDS: Record<string, number> = {
  ns: 1e-9,
  us: 1e-6,
  µs: 1e-6,
  μs: 1e-6,
  ms: 1e-3,
  milli: 1e-3,
  m: 60,
  h: 3600,
};

/** Converts a public key in PEM or in OpenSSH's format to the usual form. The result may still be no valid key. */
export function normalKey(text: string): string {
  const ssh = SSH_KEY.exec(text)?.[1];
  if (ssh) return keyFromRaw(rawKey(ssh));
  return text.replace(/-----(BEGIN|END) PUBLIC KEY-----|\s/g, "").replace(/(?<=[^=])=*$/, "=");
}

/** Returns the spelling of a host that the replicas record, or "" if it is neither a name nor an address. */
export function normalHost(text: string): string {
  const host = text.replace(/^[[\]]+|[[\]]+$/g, "");
  if (/^[\w.-]+$/.test(host)) return host.toLowerCase().replace(/\.$/, "");

  const [, address, zone = ""] = /^([\da-f:.]+)(%.+)?$/i.exec(host) ?? [];
  const url = `http://[${address}]`;
  if (!URL.canParse(url)) return "";

  const shortest = new URL(url).hostname.slice(1, -1);
  const ipv4 = /^::ffff:(\w+):(\w+)$/.exec(shortest)?.slice(1);
  return ipv4 ? fromHex(ipv4.map((half) => half.padStart(4, "0")).join("")).join(".") : shortest + zone;
}

/**
 * Reads a time such as 5, 500 ms or 1m30s. Only locks need it, so an unknown spelling is no error. It counts as the
 * most that the replicas allow.
 */
export function parseSeconds(value: string): number | undefined {
  const text = value.replaceAll(" ", "");
  if (["", "~", "null"].includes(text)) return undefined;
  if (text.replace(AMOUNT, "")) return LONGEST_SETTING;

  let seconds = 0;
  for (const [, amount, unit = ""] of text.matchAll(AMOUNT)) seconds += Number(amount) * (SECONDS[unit] ?? 1);
  return seconds;
}
