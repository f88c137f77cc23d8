/**
 * Everything in "pbft-client", and the functions that need Node.js.
 *
 * @module
 */

import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";

import { Client } from "./client.js";
import { type Config, parseConfig } from "./config.js";
import { type Key, parseKey } from "./key.js";
import type { ClientOptions } from "./options.js";
import { PinnedTransport } from "./tls.js";

export * from "./index.js";

const REFRESH_INTERVAL = 2000;

export interface ConnectOptions extends Omit<ClientOptions, "config" | "key"> {
  /** The configuration, or the path of pbft.yaml. */
  config: Config | string;
  /** The key, or the path of its file. */
  key?: Key | string | undefined;
}

/** Reads pbft.yaml. */
export async function loadConfig(path: string): Promise<Config> {
  return parseConfig(await readFile(path, "utf8"));
}

/** Reads a key file, including the name that `pbft key` has put into it. */
export async function loadKey(path: string): Promise<Key> {
  const pem = await readFile(path, "utf8");
  const subject = pem.includes("BEGIN CERTIFICATE") ? new X509Certificate(pem).toLegacyObject().subject : undefined;
  return { ...(await parseKey(pem)), name: subject?.CN?.toString() };
}

/** Returns a client that calls the replicas directly, unless `urls` is set. It opens connections as it needs them. */
export async function connect(options: ConnectOptions): Promise<Client> {
  const config = typeof options.config === "string" ? await loadConfig(options.config) : options.config;
  const key = typeof options.key === "string" ? await loadKey(options.key) : options.key;
  return options.urls ? new Client({ ...options, config, key }) : new DirectClient({ ...options, config, key });
}

/** Keeps asking for the members, because an idle client could not find a cluster whose addresses have all changed. */
class DirectClient extends Client {
  #timer: NodeJS.Timeout | undefined;

  constructor(options: ClientOptions) {
    super(options, new PinnedTransport());
    const again = () => this.#timer?.refresh();
    this.#timer = setTimeout(() => void this.position().then(again, again), REFRESH_INTERVAL).unref();
  }

  override close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    super.close();
  }
}
