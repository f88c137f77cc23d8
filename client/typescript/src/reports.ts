// Learns of members to which no proof leads, as after a seal, from a quorum of the known voters.

import type { Config } from "./config.js";
import { rawKey } from "./crypto.js";
import { equal, fromHex } from "./encoding.js";
import { check } from "./errors.js";
import { signToken, TOKEN_LIFETIME } from "./key.js";
import { Members, quorum } from "./members.js";
import type { ClientOptions } from "./options.js";
import { replicasOf } from "./proof.js";
import type { Endpoint, Transport } from "./transport.js";

/** What each replica says the members are. Reports are not signed, so they count only on pinned connections. */
export class Reports {
  /** Each report is a Config in JSON. */
  readonly #byKey = new Map<string, string>();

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
    this.#byKey.set(endpoint.key, JSON.stringify({ ...config, epoch: present.uint("epoch"), replicas }));
  }

  /** Returns the members that a quorum of the known voters has reported, or else the known ones. */
  agreed(known: Members): Members {
    const reports = known.replicas.flatMap((replica) => (replica?.votes && this.#byKey.get(replica.key)) || []);
    const agreed = reports.find((report) => reports.filter((other) => other === report).length >= quorum(known.voters));
    return agreed ? Members.of(JSON.parse(agreed) as Config) : known;
  }
}
