// Calls to the program that serves the page.

/** An error that is worded for the user. */
export class CallError extends Error {
  /**
   * @param {string} message
   * @param {number} status is the HTTP status, or 0 if there was no answer.
   * @param {ErrorOptions} [options]
   */
  constructor(message, status, options) {
    super(message, options);
    this.status = status;
  }
}

/**
 * @param {unknown} cause
 * @returns {never}
 */
function cutOff(cause) {
  throw new CallError("The command that serves this page does not answer. It may have been stopped.", 0, { cause });
}

/** The secret from the page's URL. It is moved from the address bar to storage that only this origin can read. */
let secret = "";

/**
 * Calls a function that uses the browser's storage, which the user may have disabled.
 * @param {() => unknown} use
 */
export function withStorage(use) {
  try {
    use();
  } catch {
    // The page works without it.
  }
}

export function readSecret() {
  const given = new URLSearchParams(location.hash.slice(1)).get("key");
  secret = given ?? secret;
  // Without storage, the secret stays in the URL for the next reload.
  withStorage(() => {
    if (given) localStorage.setItem("key", given);
    secret = localStorage.getItem("key") ?? secret;
    if (given) history.replaceState(null, "", location.pathname);
  });
}

/**
 * @param {string} path
 * @param {RequestInit} options
 */
async function call(path, options) {
  const headers = { Authorization: `Bearer ${secret}` };
  const response = await fetch(`api/${path}`, { ...options, headers }).catch(cutOff);
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new CallError(body.error ?? `The server answered with status ${response.status}.`, response.status);
}

/**
 * @param {string} path
 * @returns {Promise<unknown>}
 */
export async function get(path) {
  return (await call(path, { signal: AbortSignal.timeout(20000) })).json().catch(cutOff);
}

/**
 * @param {string} path
 * @param {string} body
 * @returns {Promise<unknown>}
 */
export async function post(path, body = "") {
  return (await call(path, { method: "POST", body })).json().catch(cutOff);
}

/**
 * Yields the values of a streamed response as they arrive. The response has one line of JSON for each value.
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<unknown>}
 */
export async function* lines(path, signal) {
  const reader = (await call(path, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { value, done } = await reader.read().catch(cutOff);
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop() ?? "";
    for (const line of parts) yield JSON.parse(line);
  }
}

/**
 * Returns the text to show for an error. Any error other than a failed call is a bug in the page, and is also reported
 * to the console.
 * @param {unknown} error
 */
export function explain(error) {
  if (error instanceof CallError) return error.message;
  reportError(error);
  return `The page has run into a bug: ${error}`;
}
