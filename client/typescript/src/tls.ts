import { once } from "node:events";
import type { IncomingMessage, RequestOptions } from "node:http";
import { Agent, request } from "node:https";
import type { TLSSocket } from "node:tls";

import type { Message } from "./message.js";
import { type Endpoint, readResponse, type Transport, UnexpectedKeyError } from "./transport.js";

/** Calls replicas directly, and recognises them by their keys, so it needs no certificates when members change. */
export class PinnedTransport implements Transport {
  readonly #keys = new WeakMap<TLSSocket, string | undefined>();
  readonly #agent = new Agent({
    keepAlive: true,
    minVersion: "TLSv1.3",
    servername: "pbft", // This name selects the certificate of the replica's own key.
    rejectUnauthorized: false, // The key is checked before anything is sent.
    maxCachedSessions: 0, // A resumed session would present no certificate.
  });

  post(endpoint: Endpoint, path: string, body: string, signal: AbortSignal): Promise<Message> {
    return this.#exchange(
      endpoint,
      { method: "POST", path, headers: { "Content-Type": "application/json" } },
      body,
      signal,
    );
  }

  get(endpoint: Endpoint, path: string, token: string, signal: AbortSignal): Promise<Message> {
    return this.#exchange(endpoint, { path, headers: { Authorization: `Bearer ${token}` } }, "", signal);
  }

  async #exchange(endpoint: Endpoint, options: RequestOptions, body: string, signal: AbortSignal): Promise<Message> {
    signal.throwIfAborted();
    const call = request(endpoint.url, { ...options, agent: this.#agent });
    const abort = () => call.destroy(new Error("it has not answered"));
    signal.addEventListener("abort", abort);
    call.on("error", () => undefined); // Errors are reported through the response.
    call.once("socket", (socket: TLSSocket) => {
      const send = () => {
        if (endpoint.key === undefined || endpoint.key === this.#keyOf(socket)) call.end(body);
        else call.destroy(new UnexpectedKeyError("it does not have the replica's key"));
      };
      if (call.reusedSocket) send();
      else socket.once("secureConnect", send);
    });
    try {
      const [response] = (await once(call, "response")) as [IncomingMessage];
      return await readResponse(response.statusCode ?? 0, response);
    } finally {
      signal.removeEventListener("abort", abort);
    }
  }

  close(): void {
    this.#agent.destroy();
  }

  #keyOf(socket: TLSSocket): string | undefined {
    if (!this.#keys.has(socket)) {
      const key = socket.getPeerX509Certificate()?.publicKey;
      this.#keys.set(socket, key?.export({ type: "spki", format: "der" }).toString("base64"));
    }
    return this.#keys.get(socket);
  }
}
