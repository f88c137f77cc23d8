// Turns the URLs of relays into endpoints. Errors and logs show an endpoint's URL, so it must hold no password.

import { concat, fromHex, toBase64, toBytes } from "./encoding.js";
import { ConfigError } from "./errors.js";
import type { Endpoint } from "./transport.js";

/** Only a program's own transport can make sense of URLs that are not for HTTP, so `httpOnly` is false for it. */
export function parseRelays(urls: readonly string[], httpOnly: boolean): Endpoint[] {
  const relays = new Map<string, Endpoint>();
  for (const [i, given] of urls.entries()) {
    const url = given.trim().replace(/\/+$/, "");
    const relay = parse(url) ?? (httpOnly ? undefined : { url });
    if (!relay) {
      throw new ConfigError(
        `urls must be a list of URLs like https://[USER:PASSWORD@]HOST[:PORT][/PATH], but urls[${i}] is not; ` +
          "begin it with http:// or https://, and percent-encode special characters in a password",
      );
    }
    if (!relays.has(relay.url)) relays.set(relay.url, relay);
  }
  return [...relays.values()];
}

function parse(text: string): Endpoint | undefined {
  const [, scheme, credentials, address] = /^(https?:\/\/)(?:([^/?#]*)@)?([^?#]+)$/.exec(text) ?? [];
  if (!scheme || !address) return undefined;

  // If a password has a slash that is not encoded, its end looks like a part of the path.
  const url = scheme + address;
  if (/[^/]@/.test(address) || !URL.canParse(url)) return undefined;
  if (!credentials) return { url };

  const pair = credentials.includes(":") ? credentials : `${credentials}:`;
  return { url, authorization: `Basic ${toBase64(percentDecode(pair))}` };
}

/** Unlike decodeURIComponent, this accepts a percent sign that stands for itself. */
function percentDecode(text: string): Uint8Array {
  return concat(text.split(/%([0-9a-f]{2})/i).map((part, i) => (i % 2 ? fromHex(part) : toBytes(part))));
}
