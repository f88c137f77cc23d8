// A relay in front of "pbft serve" that tampers with calls.

import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { TestContext } from "node:test";

import { PROXY } from "./cluster.js";
import { groupIn } from "./fakes.js";

export interface Call {
  op: string;
  number?: number;
  nonce?: string;
  subject?: string;
  token?: string;
  group?: string;
}

/** Returns the numbers of the writes in a call. */
export function numbersIn(call: Call): number[] {
  if (call.subject) return [];
  return call.group ? groupIn(call).requests.map(({ number }) => number) : [call.number ?? 0];
}

export interface Signed {
  result?: string;
  chain?: string;
  signatures: object[];
}

interface Reply {
  answer?: Signed;
  receipt?: Signed;
  results?: string[];
  code?: string;
}

/** Makes up the reply to a call. `earlier` is the genuine reply to the previous call of that kind. */
export type Lie = (call: Call, forward: (call: Call) => Promise<Reply>, earlier: Reply) => Promise<Reply | string>;

/** Returns a lie that replaces fields of the genuine answer or receipt. */
export function edit(change: (document: Signed) => object): Lie {
  return async (call, forward) => {
    const reply = await forward(call);
    const document = reply.answer ?? reply.receipt;
    if (document) Object.assign(document, change(document));
    return reply;
  };
}

export const LIES = {
  "another result": edit(() => ({ result: btoa("a million") })),
  "too few signatures": edit(({ signatures }) => ({ signatures: signatures.slice(0, 1) })),
  "a repeated signer": edit(({ signatures }) => ({ signatures: signatures.map(() => signatures[0]) })),
  "a replay": (_call, _forward, earlier) => Promise.resolve(earlier),
  "a replay with the new nonce": ({ nonce }, _forward, { answer }) =>
    Promise.resolve(answer ? { answer: { ...answer, nonce } } : {}),
  "the answer to another question": async (call, forward) =>
    call.nonce ? forward({ ...call, token: "", subject: "SUBJECT_READ", op: btoa("balance web/none") }) : {},
  "an unsigned result": () => Promise.resolve(JSON.stringify({ result: btoa("a million") })),
  "a lost reply": (call, forward) => forward(call).then(() => ({ code: "UNAVAILABLE" })),
  garbage: () => Promise.resolve("[".repeat(5000)),
} satisfies Record<string, Lie>;

export const honest: Lie = (call, forward) => forward(call);

export class Relay {
  /** The next calls get these lies, one each. */
  readonly lies: Lie[] = [];
  /** All other calls get this treatment. */
  otherwise = honest;
  readonly calls: Call[] = [];
  readonly paths: string[] = [];
  port = 0;
  /** If this is set, as USER:PASSWORD, the relay refuses other callers as a web server would. */
  credentials = "";
  readonly #earlier = new Map<string | undefined, Reply>();

  static async start(t: TestContext, tls?: https.ServerOptions): Promise<Relay> {
    const relay = new Relay();
    const listener: http.RequestListener = (request, response) => {
      relay.#serve(request, response).catch(() => response.destroy());
    };
    const server = tls ? https.createServer(tls, listener) : http.createServer(listener);
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    relay.port = (server.address() as AddressInfo).port;
    return relay;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  async #serve(request: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
    response.setHeader("Access-Control-Allow-Origin", "*").setHeader("Access-Control-Allow-Headers", "*");
    if (request.method === "OPTIONS") return void response.end();
    const expected = `Basic ${Buffer.from(this.credentials).toString("base64")}`;
    if (this.credentials && request.headers.authorization !== expected) {
      return void response.writeHead(401).end("<h1>Unauthorized</h1>");
    }

    this.paths.push(request.url ?? "");
    const call = (await json(request)) as Call;
    this.calls.push(call);
    const forward = async (call: Call) => {
      const genuine = await fetch(`${PROXY}${request.url}`, { method: "POST", body: JSON.stringify(call) });
      return (await genuine.json()) as Reply;
    };
    const lie = this.lies.shift() ?? this.otherwise;
    const reply = await lie(call, forward, this.#earlier.get(call.subject) ?? {});
    if (typeof reply === "string") return void response.end(reply);
    if (lie === honest) this.#earlier.set(call.subject, reply);
    response.writeHead(reply.code ? 400 : 200).end(JSON.stringify(reply));
  }
}
