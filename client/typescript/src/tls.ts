import { once } from "node:events";
import type { IncomingMessage, RequestOptions } from "node:http";
import { Agent, request } from "node:https";
import type { Socket } from "node:net";
import { PassThrough, pipeline } from "node:stream";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { urlToHttpOptions } from "node:url";

import { Gate } from "./gate.js";
import { Intake } from "./intake.js";
import type { Message } from "./message.js";
import { stopwatch } from "./stopwatch.js";
import { type Endpoint, parseResponse, type Transport, UnexpectedKeyError } from "./transport.js";

/** A handshake costs more than a call, so a burst of calls mostly waits for connections to be free. */
const MAX_DIALING = 4;
/** An abandoned call gets this many milliseconds to finish. A broken connection adds a handshake to an overload. */
const LINGER = 10_000;
/**
 * If a replica was silent for this many milliseconds before a call was abandoned, a firewall may have forgotten its
 * connections. The idle ones are then closed, since each of them would cost another attempt.
 */
const SUSPICIOUS_SILENCE = 500;
/**
 * A client that has made no call for this many milliseconds may have been frozen or asleep, so that a NAT has forgotten
 * all its connections. One that is awake keeps probing the replicas.
 */
const LONGEST_REST = 30_000;

const SETTINGS = {
  keepAlive: true,
  noDelay: true,
  minVersion: "TLSv1.3",
  // Some systems prefer a curve that costs several times as much. From 3.5, OpenSSL has a post-quantum default.
  ...(/^3\.[0-4]\./.test(process.versions.openssl) && { ecdhCurve: "X25519:P-256" }),
  servername: "pbft", // This name selects the certificate of the replica's own key.
  rejectUnauthorized: false, // The key is checked before anything is sent.
  maxCachedSessions: 0, // A resumed session would present no certificate.
} as const;

/** An agent that can make a connection before there is a request for it. */
class Pool extends Agent {
  /** The connections that no request has used yet, with their addresses. */
  readonly #spares = new Map<TLSSocket, string>();

  async open(url: string, signal: AbortSignal): Promise<TLSSocket> {
    const target = urlToHttpOptions(new URL(url));
    const address = { host: target.hostname ?? "", port: Number(target.port ?? 443) };
    const socket = connect({ ...SETTINGS, ...address });
    socket.on("error", () => undefined).on("close", () => this.#spares.delete(socket));
    try {
      await once(socket, "secureConnect", { signal });
    } catch (error) {
      socket.destroy();
      throw error;
    }

    this.#spares.set(socket, `${address.host}:${address.port}`);
    return socket.unref();
  }

  /** The agent calls this when it has no free connection to an address. */
  override createConnection(options: ConnectionOptions): TLSSocket {
    for (const [socket, address] of this.#spares) {
      if (address !== `${options.host}:${options.port}` || socket.destroyed) continue;
      this.#spares.delete(socket);
      return socket.ref();
    }
    return connect(options);
  }

  get idle(): Socket[] {
    return [...Object.values(this.freeSockets).flatMap((sockets) => sockets ?? []), ...this.#spares.keys()];
  }
}

/** Returns the pieces of a body. A stream would join tiny chunks, and so hide what it has cost to read them. */
function piecesOf(response: IncomingMessage): AsyncIterable<Uint8Array> {
  if (!response.headers["transfer-encoding"]) return response;
  return pipeline(response, new PassThrough({ objectMode: true }), () => undefined);
}

/** Calls replicas directly, and recognises them by their keys, so it needs no certificates when members change. */
export class PinnedTransport implements Transport {
  #closed = false;
  readonly #keys = new WeakMap<TLSSocket, string | undefined>();
  readonly #dialing = new Map<string, Gate>();
  readonly #urls = new WeakMap<object, string>(); // Where each socket leads.
  readonly #heard = new Map<string, number>(); // When each URL last responded.
  readonly #intake = new Intake();
  readonly #agent = new Pool(SETTINGS);
  #sinceLastCall = stopwatch();

  async open({ url }: Endpoint, signal: AbortSignal): Promise<void> {
    this.#noticeRest();
    this.#urls.set(await this.#agent.open(url, signal), url);
  }

  post(endpoint: Endpoint, path: string, body: string, signal: AbortSignal): Promise<Message> {
    const { authorization } = endpoint;
    const headers = { "Content-Type": "application/json", ...(authorization && { authorization }) };
    return this.#exchange(endpoint, { method: "POST", path, headers }, body, signal);
  }

  get(endpoint: Endpoint, path: string, token: string, signal: AbortSignal): Promise<Message> {
    return this.#exchange(endpoint, { path, headers: { Authorization: `Bearer ${token}` } }, "", signal);
  }

  #exchange(endpoint: Endpoint, options: RequestOptions, body: string, signal: AbortSignal): Promise<Message> {
    const gate = this.#dialing.get(endpoint.url) ?? new Gate(() => MAX_DIALING);
    this.#dialing.set(endpoint.url, gate);
    return new Promise((resolve, reject) => {
      const abandon = () => reject(new Error("it has not answered"));
      const dial = (connected: () => void) => {
        signal.addEventListener("abort", abandon);
        void this.#send(endpoint, options, body, signal, connected)
          .then(resolve, reject)
          .finally(() => {
            signal.removeEventListener("abort", abandon);
            connected();
          });
      };
      gate.enter(signal, () => new Promise<void>(dial)).catch(abandon);
    });
  }

  async #send(endpoint: Endpoint, options: RequestOptions, body: string, signal: AbortSignal, connected: () => void) {
    signal.throwIfAborted();
    if (this.#closed) throw new Error("the client is closed");
    this.#noticeRest();

    const call = request(endpoint.url, { ...options, agent: this.#agent });
    const share = this.#intake.share(endpoint.url, signal);
    const began = performance.now();
    let linger: NodeJS.Timeout | undefined;
    const abort = () => {
      call.socket?.unref();
      // A large response would go on holding bytes for which nobody is charged.
      linger = setTimeout(() => call.destroy(), share.large ? 0 : LINGER).unref();
      const silentSince = Math.max(began, this.#heard.get(endpoint.url) ?? began);
      if (performance.now() - silentSince >= SUSPICIOUS_SILENCE) this.#discardIdle(endpoint);
    };
    signal.addEventListener("abort", abort);
    call.on("error", () => undefined); // Errors are reported through the response.
    call.on("information", () => call.destroy()); // No replica sends interim responses, and they need never end.
    call.once("socket", (socket: TLSSocket) => {
      const ready = this.#urls.has(socket);
      this.#urls.set(socket, endpoint.url);
      const send = () => {
        connected();
        if (endpoint.key === undefined || endpoint.key === this.#keyOf(socket)) call.end(body);
        else call.destroy(new UnexpectedKeyError("it does not have the replica's key"));
      };
      if (ready) send();
      else socket.once("secureConnect", send);
    });
    try {
      const [response] = (await once(call, "response")) as [IncomingMessage];
      this.#heard.set(endpoint.url, performance.now());
      return parseResponse(response.statusCode ?? 0, await share.receive(piecesOf(response)));
    } finally {
      clearTimeout(linger);
      signal.removeEventListener("abort", abort);
    }
  }

  close(): void {
    this.#closed = true;
    this.#discardIdle();
    this.#agent.destroy();
  }

  #noticeRest(): void {
    if (this.#sinceLastCall() > LONGEST_REST) this.#discardIdle();
    this.#sinceLastCall = stopwatch();
  }

  /** Closes the idle connections to one endpoint, or to all. */
  #discardIdle(endpoint?: Endpoint): void {
    for (const socket of this.#agent.idle) {
      if (!endpoint || this.#urls.get(socket) === endpoint.url) socket.destroy();
    }
  }

  #keyOf(socket: TLSSocket): string | undefined {
    if (!this.#keys.has(socket)) {
      const key = socket.getPeerX509Certificate()?.publicKey;
      this.#keys.set(socket, key?.export({ type: "spki", format: "der" }).toString("base64"));
    }
    return this.#keys.get(socket);
  }
}
