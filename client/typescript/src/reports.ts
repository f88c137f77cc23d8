// Learns of members to which no proof leads, as after a seal, from a quorum of the known voters.

import type { Config, Replica } from "./config.js";
import { rawKey } from "./crypto.js";
import { equal, fromHex } from "./encoding.js";
import { check } from "./errors.js";
import { signToken, TOKEN_LIFETIME } from "./key.js";
import { Members, quorum, sameKeys } from "./members.js";
import type { ClientOptions } from "./options.js";
import { replicasOf } from "./proof.js";
import type { Endpoint, Transport } from "./transport.js";

const MAX_HOST = 1024;

/** What each replica says the members are. Reports are not signed, so they count only on pinned connections. */
export class Reports {
  readonly #byKey = new Map<string, Config>();

  constructor(
    readonly transport: Transport,
    readonly options: ClientOptions,
  ) {}

  async fetch(endpoint: Endpoint, signal: AbortSignal): Promise<void> {
    const { key, config } = this.options;
    if (!endpoint.key || !key || !this.transport.get) return;
    const cluster = fromHex(config.clusterId);
    const token = await signToken(key, cluster, rawKey(endpoint.key), Math.floor(Date.now() / 1000) + TOKEN_LIFETIME);
    const response = await this.transport.get(endpoint, "/v1/configuration", token, signal);
    check(equal(response.bytes("cluster_id"), cluster), "it belongs to another cluster");
    const present = response.message("present");
    const settings = new Map(present.messages("values").map((value) => [value.string("name"), value.string("value")]));
    const voters = present.uints("members");
    const replicas = replicasOf(settings).map((replica, i) => replica && { ...replica, votes: voters.includes(i) });
    check(
      replicas.every((replica) => !replica || replica.host.length <= MAX_HOST),
      "a replica's host is too long",
    );
    this.#byKey.set(endpoint.key, { ...config, epoch: present.uint("epoch"), replicas });
  }

  /** Returns the members that a quorum of the known voters has reported, if they supersede those of an epoch. */
  news(known: Members, epoch: number): Members | undefined {
    const reports = known.replicas.flatMap((replica) => (replica?.votes && this.#byKey.get(replica.key)) || []);
    for (const report of reports) {
      const same = reports.filter((other) => claimOf(other) === claimOf(report));
      if (same.length < quorum(known.voters) || !supersedes(report, known, epoch)) continue;

      const replicas = report.replicas.map((_, i) => mostCommon(same.map((other) => other.replicas[i] ?? null)));
      return Members.of({ ...report, replicas });
    }
    return undefined;
  }
}

/** Returns what correct reports have in common. After a seal, each has its own file's addresses, such as tunnels. */
function claimOf({ epoch, replicas }: Config): string {
  return JSON.stringify([epoch, replicas.map((replica) => replica && [replica.key, replica.votes])]);
}

function supersedes(report: Config, known: Members, epoch: number): boolean {
  // A proof without settings names no keys, so it may have led the client past a seal that has changed one.
  const assumed = known.chain.length > 0 && !known.chain.at(-1)?.epoch.settings;
  return report.epoch > epoch || (report.epoch === epoch && assumed && !sameKeys(report.replicas, known.replicas));
}

/** Returns the entry with the most common address. */
function mostCommon(entries: (Replica | null)[]): Replica | null {
  const count = (a: Replica | null) => entries.filter((b) => a?.host === b?.host && a?.port === b?.port).length;
  return entries.reduce((best, entry) => (count(entry) > count(best) ? entry : best));
}
