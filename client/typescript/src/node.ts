/**
 * Everything in "pbft-client", and the functions that need Node.js.
 *
 * @module
 */

import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";

import { Client } from "./client.js";
import { type Config, parseConfig } from "./config.js";
import { ConfigError } from "./errors.js";
import { type Key, parseKey, unquote } from "./key.js";
import { native } from "./native.js";
import type { ClientOptions } from "./options.js";
import { platform } from "./platform.js";
import { decodeText } from "./saved.js";
import { isContent } from "./secrets.js";
import { PinnedTransport } from "./tls.js";

export * from "./index.js";

Object.assign(platform, native);

export interface ConnectOptions extends Omit<ClientOptions, "config" | "key"> {
  /** The configuration, or the path of pbft.yaml. */
  config: Config | string;
  /** The key, or the path of its file. */
  key?: Key | string | undefined;
}

async function readText(path: string, remedy: string): Promise<string> {
  try {
    return decodeText(await readFile(path));
  } catch (error) {
    // The system's error quotes the path, which may be a key's text by mistake.
    if (!isContent(String(path))) throw error;
    throw new ConfigError(`expected the path of a file, but got what looks like its text or a secret: ${remedy}`);
  }
}

/** Reads pbft.yaml. */
export async function loadConfig(path: string): Promise<Config> {
  return parseConfig(await readText(path, "pass the text of pbft.yaml to parseConfig"));
}

/** Reads a key file, including the name that `pbft key` has put into it. */
export async function loadKey(path: string): Promise<Key> {
  const pem = unquote(await readText(path, "pass the text of a key to parseKey"));
  const start = pem.indexOf("-----BEGIN CERTIFICATE"); // Deno would take the key before it for the certificate.
  const subject = start < 0 ? undefined : new X509Certificate(pem.slice(start)).toLegacyObject().subject;
  return { ...(await parseKey(pem)), name: subject?.CN?.toString() };
}

/** Closes the connections of a client that the program has dropped. Its calls, locks and feeds all refer to it. */
const dropped = new FinalizationRegistry<PinnedTransport>((transport) => transport.close());

/**
 * Returns a client that calls the replicas directly, unless `urls` is set. It opens connections as it needs them, and
 * ignores HTTPS_PROXY.
 */
export async function connect(options: ConnectOptions): Promise<Client> {
  const config = typeof options.config === "string" ? await loadConfig(options.config) : options.config;
  const key = typeof options.key === "string" ? await loadKey(options.key) : options.key;
  if (options.urls) return new Client({ ...options, config, key });

  const transport = new PinnedTransport();
  const client = new Client({ ...options, config, key }, transport);
  dropped.register(client, transport);
  return client;
}
