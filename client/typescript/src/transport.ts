import { printable, toText } from "./encoding.js";
import { describe, PbftError, RefusedError, VerificationError } from "./errors.js";
import { Intake } from "./intake.js";
import { Message } from "./message.js";
import { KEYS_FULL, UNTRUSTED } from "./phrases.js";

const TOO_LARGE = 413;
const NO_ROUTE = [404, 405, 501];
const DENIALS: Record<number, string> = { 401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED" };

/** A replica, or a relay such as `pbft serve`. */
export interface Endpoint {
  readonly url: string;
  /** The key that a replica must present. This keeps operations private; answers are verified in any case. */
  readonly key?: string;
  /** This header carries a relay's password, or a token for a replica. */
  readonly authorization?: string;
}

export const idOf = ({ url, key = "" }: Endpoint) => key + url;
/** Identifies the sender. A replica has one name, even if it has two addresses. */
export const nameOf = ({ url, key }: Endpoint) => key ?? url;

/** Carries calls to endpoints. */
export interface Transport {
  post(endpoint: Endpoint, path: string, body: string, signal: AbortSignal): Promise<Message>;
  /** Only a transport that checks the replicas' keys may have this method. It must also send `authorization`. */
  get?(endpoint: Endpoint, path: string, token: string, signal: AbortSignal): Promise<Message>;
  /** Makes a connection for the next call. A client then begins with the replica for which this ends first. */
  open?(endpoint: Endpoint, signal: AbortSignal): Promise<void>;
  close(): void;
}

/** The server at a replica's address has another key, perhaps because the replica has been replaced. */
export class UnexpectedKeyError extends PbftError {}

/** A relay's certificate does not pass the usual checks. */
export class UntrustedError extends PbftError {}

/** A server does not know a path, or a web server in front of a relay does not pass it on. */
export class NoRouteError extends VerificationError {}

/** An endpoint says that the cluster has no room for another idempotency key. */
export class KeysFullError extends RefusedError {}

const intake = new Intake();

/** Calls relays with fetch, which verifies their certificates in the usual way. */
export const fetchTransport: Transport = {
  async post({ url, authorization }, path, body, signal) {
    const headers = { "Content-Type": "application/json", ...(authorization && { authorization }) };
    const response = await fetch(url + path, { method: "POST", headers, body, signal, redirect: "error" }).catch(
      explain,
    );
    return parseResponse(response.status, await intake.share(url, signal).receive(chunksOf(response)));
  },
  close: () => undefined,
};

/** Throws the error of a fetch with its reason, because Node.js says only "fetch failed". */
function explain(error: unknown): never {
  const cause = error instanceof TypeError && error.cause;
  if (!(cause instanceof Error)) throw error;

  const code = "code" in cause ? String(cause.code) : "";
  const reason = printable(cause.message || code);
  if (UNTRUSTED.test(code)) throw new UntrustedError(reason, { cause });
  throw new TypeError(`${describe(error)}: ${reason}`, { cause });
}

// Not all browsers can iterate over a stream.
async function* chunksOf(response: Response): AsyncGenerator<Uint8Array> {
  const reader = response.body?.getReader();
  for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) yield chunk.value;
}

/** Returns the message in a response, or throws the error in it. */
export function parseResponse(status: number, body: Uint8Array): Message {
  const text = toText(body);
  if (status === 200) return Message.parse(text);
  if (status === TOO_LARGE) {
    // The server would name its limit on bodies, which is not the one to aim for.
    throw new RefusedError(
      "INVALID_ARGUMENT",
      "the call is too large: an operation must be smaller than max_batch_bytes in pbft.yaml",
    );
  }

  // A web server in front of a relay refuses callers in a format of its own.
  const error = statusIn(text);
  const code = printable(error.string("code"));
  const problem = `the response has the HTTP status ${status}`;
  const denial = DENIALS[status];
  if (denial && code !== denial) throw new RefusedError(denial, `${problem}: check the URL's user and password`);
  if (!code) throw NO_ROUTE.includes(status) ? new NoRouteError(problem) : new VerificationError(problem);

  const message = printable(error.string("message"));
  const reasons = error.messages("details").map((detail) => detail.fields.reason);
  const Refusal = reasons.includes(KEYS_FULL) || message.includes(KEYS_FULL) ? KeysFullError : RefusedError;
  throw new Refusal(code, `${code}: ${message}`);
}

/** Returns the gRPC status in the body of an error, or an empty message if it holds something else. */
function statusIn(text: string): Message {
  try {
    const error = Message.parse(text);
    if (error.string("code")) return error;
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
  }
  return new Message({});
}
