import { isPublicKey } from "./crypto.js";
import { concat, sized, toHex, u32 } from "./encoding.js";
import { ConfigError } from "./errors.js";
import { hasSecret } from "./secrets.js";
import { normalHost, normalKey, parseSeconds } from "./spelling.js";
import { sha256 } from "./vendor.js";
import { parseYaml, unreadable } from "./yaml.js";

export const MAX_REPLICAS = 64;
export const DEFAULT_MAX_DRIFT = 5;
export const DEFAULT_VIEW_CHANGE_TIMEOUT = 2;

const PEER_PORT_OFFSET = 100;

const JOINING_MARK = /(?<=^|\n)[ \t]*# no vote yet: (\S+)[ \t\r]*(?=\n|$)/g;

/** A member of a cluster. */
export interface Replica {
  /** The public key, as pbft.yaml has it. */
  readonly key: string;
  readonly host: string;
  readonly port: number;
  /** Whether the replica votes. One that has just been added does not. */
  readonly votes: boolean;
}

/** The part of pbft.yaml that a client needs. It holds no secret, and can be stored as JSON. */
export interface Config {
  /** The cluster id, in hexadecimal. */
  readonly clusterId: string;
  /** The cluster has reached at least this epoch. */
  readonly epoch: number;
  readonly clientWindow: number;
  /** The cluster has reached at least this version of the rules. */
  readonly rulesVersion?: number;
  /** The name of the cluster's application. Without it, a client cannot refuse calls that the application lacks. */
  readonly stateMachine?: string;
  /** The replicas' max_drift in seconds, by default 5. A faulty primary can shorten a lock by twice this much. */
  readonly maxDrift?: number;
  /** The replicas' view_change_timeout in seconds, by default 2. A faulty primary can shorten a lock by this too. */
  readonly viewChangeTimeout?: number;
  /** The replicas by index, with null for those that have been removed. */
  readonly replicas: readonly (Replica | null)[];
}

/** Parses the text of pbft.yaml, or a Config that was stored as JSON. */
export function parseConfig(text: string): Config {
  if (/^\s*\{.*"clusterId"/s.test(text)) return parseStored(text);

  const file = new Mapping(parseYaml(text.replace(/^\uFEFF/, "")), "the file");
  const nodes = file.mappings("nodes");
  const joining = Array.from(text.matchAll(JOINING_MARK), (match) => match[1]);
  const replicas = nodes.map((node) => {
    if (/^(true|yes)$/i.test(node.string("removed"))) return null;
    const key = normalKey(node.string("key"));
    return { key, host: normalHost(node.string("host")), port: node.integer("port", 0), votes: !joining.includes(key) };
  });

  const stateMachine = file.has("state_machine") ? file.string("state_machine") : "log";
  const maxDrift = parseSeconds(file.string("max_drift"));
  const viewChangeTimeout = parseSeconds(file.string("view_change_timeout"));
  return checkConfig({
    clusterId: file.has("cluster_id") ? file.string("cluster_id").toLowerCase() : deriveClusterId(nodes),
    epoch: file.integer("epoch", 0),
    clientWindow: file.integer("client_window", 1024),
    rulesVersion: rulesVersion(file),
    ...(stateMachine && { stateMachine }),
    ...(maxDrift !== undefined && { maxDrift }),
    ...(viewChangeTimeout !== undefined && { viewChangeTimeout }),
    replicas,
  });
}

/** Parses a Config that was stored as JSON. */
function parseStored(json: string): Config {
  try {
    return checkConfig(JSON.parse(json.trim()) as Config);
  } catch (error) {
    // The parser's error quotes the text, which may be from the wrong file.
    const problem = error instanceof ConfigError ? error.message : "it is not the JSON of a Config";
    throw new ConfigError(`cannot parse the stored configuration: ${problem}`);
  }
}

/** The settings of the file, or of one of its nodes. Those that nobody asks for may be from a later release. */
class Mapping {
  readonly #values: Map<unknown, unknown>;

  constructor(value: unknown, name: string) {
    if (!(value instanceof Map)) throw unreadable(`${name} must consist of names with values`);
    this.#values = value;
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  string(name: string): string {
    const value = this.#values.get(name) ?? "";
    if (typeof value !== "string") throw unreadable(`${name} must be a single value`);
    return value.trim();
  }

  integer(name: string, omitted: number): number {
    if (!this.has(name)) return omitted;
    const digits = /^(?:-(?=0$))?(\d{1,15})$/.exec(this.string(name))?.[1];
    if (!digits) throw unreadable(`${name} must be a whole number in plain digits`);
    return Number(digits);
  }

  mappings(name: string): Mapping[] {
    const items = this.#values.get(name);
    if (!Array.isArray(items)) throw unreadable(`${name} must be a list`);
    return items.map((item, i) => new Mapping(item, `${name}[${i}]`));
  }
}

/** Returns the version of the rules, which other settings may imply. */
function rulesVersion(file: Mapping): number {
  const stated = file.integer("rules_version", file.string("state_machine") === "etcd" ? 2 : 0);
  const needsVersion1 = file.integer("app_version", 0) > 0 || file.integer("admin_quorum", 1) > 1;
  return Math.max(stated, needsVersion1 ? 1 : 0);
}

/** Returns the id of a cluster whose file has none. A removed node counts with no host, and with ports of 0. */
function deriveClusterId(nodes: Mapping[]): string {
  const addresses = nodes.flatMap((node) => {
    const port = node.integer("port", 0);
    const peerPort = node.integer("peer_port", port > 0 ? port + PEER_PORT_OFFSET : 0);
    return [sized(normalHost(node.string("host"))), Uint8Array.of(port >> 8, port, peerPort >> 8, peerPort)];
  });
  return toHex(sha256(concat([u32(nodes.length), ...addresses])));
}

/** Returns the configuration if it is valid, and throws a ConfigError otherwise. */
export function checkConfig(config: Config): Config {
  const demand = (condition: boolean, problem: string) => {
    if (!condition) throw new ConfigError(problem);
  };
  demand(
    /^[0-9a-f]{64}$/i.test(config.clusterId),
    'cluster_id must have 64 hexadecimal digits; "pbftd config" prints it',
  );
  demand(Number.isSafeInteger(config.epoch) && config.epoch >= 0, `epoch must be a whole number, got ${config.epoch}`);
  demand(Number.isSafeInteger(config.rulesVersion ?? 0), "rules_version must be a whole number");
  const times = [config.maxDrift ?? 0, config.viewChangeTimeout ?? 0];
  demand(
    times.every((time) => Number.isFinite(time) && time >= 0),
    "max_drift and view_change_timeout must be numbers of seconds, and not negative",
  );
  demand(config.clientWindow >= 1, `client_window must be at least 1, got ${config.clientWindow}`);
  demand(
    config.replicas.some((replica) => replica?.votes) && config.replicas.length <= MAX_REPLICAS,
    `nodes must list between 1 and ${MAX_REPLICAS} replicas that vote`,
  );
  const keys = new Set<string>();
  for (const [i, replica] of config.replicas.entries()) {
    if (!replica) continue;
    demand(replica.key !== "", `nodes[${i}] has no key, but the library needs a cluster with keys; see "pbftd init"`);
    demand(isPublicKey(replica.key) && !keys.has(replica.key), `nodes[${i}] needs a public key of its own`);
    const hasHost = replica.host !== "" && !hasSecret(`https://${replica.host}`);
    demand(hasHost && replica.port > 0 && replica.port < 65536, `nodes[${i}] needs a host and a port`);
    keys.add(replica.key);
  }
  return config;
}
