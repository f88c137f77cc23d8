import { printable, toText } from "./encoding.js";
import { check, describe, PbftError, RefusedError, VerificationError } from "./errors.js";
import { Intake } from "./intake.js";
import { Message } from "./message.js";

const TOO_LARGE = 413;
const NO_ROUTE = [404, 405, 501];
const DENIALS: Record<number, string> = { 401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED" };
/** These are the codes with which Node.js rejects a server's certificate. */
const UNTRUSTED = /(^|_)CERT(_|$)|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^INVALID_(CA|PURPOSE)$/;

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
  const denial = DENIALS[status];
  if (denial && !text.includes(`"${denial}"`)) {
    throw new RefusedError(denial, `the response has the HTTP status ${status}: check the URL's user and password`);
  }

  const problem = `the response has the HTTP status ${status}`;
  if (NO_ROUTE.includes(status) && !text.includes('"code"')) throw new NoRouteError(problem);

  check(text.startsWith("{"), problem);
  const error = Message.parse(text);
  const code = printable(error.string("code"));
  throw new RefusedError(code, `${code}: ${printable(error.string("message"))}`);
}
