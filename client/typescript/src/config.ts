import { isPublicKey } from "./crypto.js";
import { ConfigError } from "./errors.js";
import { hasSecret } from "./secrets.js";

export const MAX_REPLICAS = 64;
export const DEFAULT_MAX_DRIFT = 5;
export const DEFAULT_VIEW_CHANGE_TIMEOUT = 2;

const LONGEST_SETTING = 3600;
const AMOUNT = /\+?((?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)(ms(?:ec)?|milliseconds?|s[a-z]*|m[a-z]*|h[a-z]*|$)/g;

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
  /** The name of the cluster's application, if it is known. */
  readonly stateMachine?: string;
  /** The replicas' max_drift in seconds, by default 5. A faulty primary can shorten a lock by this much. */
  readonly maxDrift?: number;
  /** The replicas' view_change_timeout in seconds, by default 2. A faulty primary can shorten a lock by this too. */
  readonly viewChangeTimeout?: number;
  /** The replicas by index, with null for those that have been removed. */
  readonly replicas: readonly (Replica | null)[];
}

/**
 * Parses the text of pbft.yaml. This is not a general parser for YAML: it reads plain and quoted values in block or
 * flow style, which covers every file that the programs write, and refuses anchors and tags in the values it needs.
 */
export function parseConfig(text: string): Config {
  if (/^\s*\{.*"clusterId"/s.test(text)) return parseStored(text);
  const joining = Array.from(text.matchAll(/^[ \t]*# no vote yet: (\S+)/gm), (match) => match[1]);
  const sections = text.replace(/^\uFEFF|(^|[ \t])#.*/gm, "").split(/^(?=["']?\w+["']? *:)/m);
  const section = (name: string) => {
    const found = sections.filter((part) => unquote(part.split(":", 1).join("")) === name);
    if (found.length > 1) throw new ConfigError(`the configuration has two values for ${name}`);
    return found[0]?.replace(/^[^:]*:/, "");
  };
  const replicas = parseNodes(section("nodes") ?? "").map((node) => {
    const key = node.get("key") ?? "";
    if (node.get("removed") === "true") return null;
    return { key, host: node.get("host") ?? "", port: Number(node.get("port")), votes: !joining.includes(key) };
  });
  const stateMachine = /^\s*["']?([\w.-]+)/.exec(section("state_machine") ?? "")?.[1];
  const maxDrift = parseSeconds(section("max_drift"));
  const viewChangeTimeout = parseSeconds(section("view_change_timeout"));
  return checkConfig({
    clusterId: unquote(section("cluster_id") ?? ""),
    epoch: Number(unquote(section("epoch") ?? "0")),
    clientWindow: Number(unquote(section("client_window") ?? "1024")),
    rulesVersion: Number(unquote(section("rules_version") ?? "0")),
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

function unquote(value: string): string {
  return value.trim().replace(/^(["'])(.*)\1$/, "$2");
}

/**
 * Reads a time such as 5, 500 ms or 1m30s. Only locks need it, so an unknown spelling is no error. It counts as the
 * most that the replicas allow.
 */
function parseSeconds(value = ""): number | undefined {
  // The section lasts until the next key that consists of a word, so it may include one such as loss%.
  const text = unquote(value.split(/\n(?=\S)/, 1).join("")).replaceAll(" ", "");
  if (["", "~", "null"].includes(text)) return undefined;
  if (text.replace(AMOUNT, "")) return LONGEST_SETTING;

  let seconds = 0;
  for (const [, amount, unit = ""] of text.matchAll(AMOUNT)) {
    const scale = /^(ms|milli)/.test(unit) ? 0.001 : ({ m: 60, h: 3600 }[unit.charAt(0)] ?? 1);
    seconds += Number(amount) * scale;
  }
  return seconds;
}

function parseNodes(text: string): Map<string, string>[] {
  const flow = /^\s*\[(.*)\]\s*$/s.exec(text)?.[1];
  const items = flow?.split("{") ?? text.split(/^ *-\s/m);
  return items.slice(1).map((item) => {
    const node = new Map<string, string>();
    for (const field of item.split(/[{},\n]/).filter((part) => part.trim() !== "")) {
      const [, name, value] = /^["']?(\w+)["']? *: *([^\s&*!|>]+)$/.exec(field.trim()) ?? [];
      if (name === undefined || value === undefined || node.has(name)) {
        throw new ConfigError(
          'cannot parse the nodes of this configuration: use the one from "pbft member list --file"',
        );
      }
      node.set(name, unquote(value));
    }
    return node;
  });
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
    demand(isPublicKey(replica.key) && !keys.has(replica.key), `nodes[${i}] needs a public key of its own`);
    const hasHost = replica.host !== "" && !hasSecret(`https://${replica.host}`);
    demand(hasHost && replica.port > 0 && replica.port < 65536, `nodes[${i}] needs a host and a port`);
    keys.add(replica.key);
  }
  return config;
}
