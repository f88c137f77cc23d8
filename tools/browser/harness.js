// Starts the programs and the browser, for the tests and the pictures.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

/** @import {Browser, BrowserContextOptions, Page} from "playwright-core" */

/** Timeouts only turn a hang into a failure, so they are long. */
export const patience = 120_000;

/** @param {string} name */
const program = (name) => join(process.env.BIN ?? ".", name);

export function launch() {
  const directories = (process.env.PATH ?? "").split(delimiter);
  const candidates = ["chromium", "chromium-browser"].flatMap((name) => directories.map((dir) => join(dir, name)));
  const executablePath = process.env.CHROMIUM ?? candidates.find((file) => existsSync(file));
  if (!executablePath) throw new Error("Chromium is not on the PATH; install it, or set CHROMIUM to its path");
  // Playwright already turns off most of the browser's own traffic. The resolver rule keeps the rest on this machine.
  const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  return chromium.launch({ executablePath, args, timeout: patience });
}

/**
 * Starts a program that serves the page, and waits until it has printed its URL.
 * @param {string} name
 * @param {string[]} args
 */
export async function serve(name, ...args) {
  const child = spawn(program(name), args, { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  process.on("exit", () => child.kill());
  let output = "";
  await new Promise((resolve, reject) => {
    child.stdout.setEncoding("utf8").on("data", (text) => {
      output += text;
      if (output.includes("Ctrl-C")) resolve(undefined);
    });
    exited.then(() => reject(new Error(`${name} exited after printing: ${output}`)), reject);
  });
  return {
    url: /http:\S+#key=\S+/.exec(output)?.[0] ?? "",
    config: / -c (\S+)/.exec(output)?.[1] ?? "",
    api: /(localhost:\d+)\/request/.exec(output)?.[1] ?? "",
    /** Interrupts the program, and returns its exit code. */
    async stop() {
      child.kill("SIGINT");
      return (await exited)[0];
    },
  };
}

/**
 * Runs the client, and returns what it has printed.
 * @param {string[]} args
 */
export async function pbft(...args) {
  return (await promisify(execFile)(program("pbft"), args, { timeout: patience })).stdout;
}

/**
 * Writes through the demo's proxy, as the README does with curl.
 * @param {string} api
 * @param {string} key is the idempotency key.
 * @param {string} data
 */
export async function write(api, key, data) {
  const options = { method: "POST", headers: { "Idempotency-Key": key }, body: JSON.stringify({ data }) };
  const response = await fetch(`http://${api}/request`, options);
  if (!response.ok) throw new Error(`the write failed: ${await response.text()}`);
}

/**
 * Opens a URL in a new profile. The returned list collects script errors, violations of the content security policy
 * and requests to other origins.
 * @param {Browser} browser
 * @param {string} url
 * @param {BrowserContextOptions} options
 */
export async function open(browser, url, options = {}) {
  const page = await browser.newPage({ viewport: { width: 1200, height: 900 }, reducedMotion: "reduce", ...options });
  page.setDefaultTimeout(patience);
  /** @type {string[]} */
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (m) => /Content Security Policy|Trusted/.test(m.text()) && faults.push(m.text()));
  page.on("request", (r) => new URL(r.url()).origin !== new URL(url).origin && faults.push(`requested ${r.url()}`));
  await page.goto(url);
  return { page, faults };
}

/**
 * Waits until an element contains a text.
 * @param {Page} page
 * @param {string} selector
 * @param {string | RegExp} hasText
 */
export function see(page, selector, hasText) {
  return page.locator(selector, { hasText }).first().waitFor();
}

/**
 * Waits until all replicas are healthy, and returns the index of the primary.
 * @param {Page} page
 */
export async function healthy(page) {
  await see(page, "#verdict", "All 4 replicas are working");
  return Number((await page.locator("#primary").innerText()).replace("Replica ", ""));
}

/**
 * @param {Page} page
 * @param {string} name
 */
export function press(page, name) {
  return page.getByRole("button", { name, exact: true }).click();
}

/**
 * Submits an operation by keyboard, and waits until its diagram is drawn.
 * @param {Page} page
 * @param {string} operation
 */
export async function submit(page, operation) {
  await page.getByLabel("Submit a request").fill(operation);
  await page.keyboard.press("Enter");
  const link = page.locator("#outcome button", { hasText: "See how" });
  const batch = (await link.innerText()).replace(/\D/g, "");
  await link.press("Enter");
  await see(page, "#request .summary", `Batch ${batch}.`);
}
