// Calls to the program that serves the page.

/** The secret from the page's URL. It moves from the address bar to storage that only this origin can read. */
let secret = "";

export function readSecret() {
  const given = new URLSearchParams(location.hash.slice(1)).get("key");
  secret = given ?? secret;
  try {
    if (given) localStorage.setItem("key", given);
    secret = localStorage.getItem("key") ?? secret;
    if (given) history.replaceState(null, "", location.pathname);
  } catch {
    // Storage is disabled, so the secret stays in the URL for the next reload.
  }
}

/**
 * @param {string} path
 * @param {RequestInit} options
 */
async function call(path, options) {
  let response;
  try {
    response = await fetch(`api/${path}`, { ...options, headers: { Authorization: `Bearer ${secret}` } });
  } catch (cause) {
    throw new Error("The program that serves this page does not answer. It may have been stopped.", { cause });
  }
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Error(body.error ?? `The server answered with status ${response.status}.`);
}

/**
 * @param {string} path
 * @returns {Promise<unknown>}
 */
export async function get(path) {
  return (await call(path, { signal: AbortSignal.timeout(20000) })).json();
}

/**
 * @param {string} path
 * @param {string} body
 * @returns {Promise<unknown>}
 */
export async function post(path, body = "") {
  return (await call(path, { method: "POST", body })).json();
}

/**
 * Yields the values of a response that has one line of JSON for each, as they arrive.
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<unknown>}
 */
export async function* lines(path, signal) {
  const reader = (await call(path, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { value, done } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop() ?? "";
    for (const line of parts) yield JSON.parse(line);
  }
}

/** @param {unknown} error */
export function explain(error) {
  return error instanceof Error ? error.message : String(error);
}
