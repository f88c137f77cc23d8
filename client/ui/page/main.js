// Starts the page, and keeps it up to date.

import { explain, get, readSecret, withStorage } from "./api.js";
import { drawChart } from "./chart.js";
import { act, showCluster, showFailure } from "./cluster.js";
import { DiagramPanel } from "./diagram.js";
import { byId, goTo, number, setText, sleep, span } from "./dom.js";
import { Form } from "./form.js";
import { Log } from "./log.js";

/** @import {Diagram, Overview} from "./types.js" */

const request = new DiagramPanel(byId("request"));
const change = new DiagramPanel(byId("change"));
const log = new Log((batch) => {
  goTo("request-title");
  void showRequest(batch);
});
const form = new Form(log);

/** Counts the calls to showRequest, so that a slow response does not replace the response to a later call. */
let requestsShown = 0;

/** Set from a change of the demo's switch until a request has been drawn under the new setting. */
let switched = false;

/**
 * Draws the given batch, or the latest one if none is given. If a slow replica has not finished the batch yet, the
 * diagram is requested a few more times.
 * @param {number} [batch]
 */
async function showRequest(batch) {
  const turn = ++requestsShown;
  switched = false;
  for (let attempt = 0; attempt < 4 && turn === requestsShown; attempt++) {
    try {
      const diagram = /** @type {Diagram | null} */ (await get(`request?batch=${batch ?? ""}`));
      if (turn !== requestsShown) return;
      request.show(diagram, noRequest);
      if (!diagram?.partial) return;
      batch = diagram.batch;
    } catch (error) {
      if (turn === requestsShown && attempt === 0) request.show(null, explain(error));
      return;
    }
    await sleep(500);
  }
}

const noRequest = "The replicas report no recent request. Submit one above to see how it is ordered.";

/** The replica whose lie the demo has last drawn without being asked. */
let liarShown = -1;

/**
 * Draws a request once the demo's liar has been caught, so that the user need not look for the lie.
 * @param {Overview} o
 */
async function showLie(o) {
  const liar = o.replicas.find((r) => r.lying && r.caught)?.index ?? -1;
  const hasLie = (/** @type {Diagram | null} */ d) => d?.arrows.some((a) => a.false && a.from === liar);
  if (liar < 0) liarShown = liar;
  if (liar !== liarShown) {
    const diagram = /** @type {Diagram | null} */ (await get(`request?batch=${o.latest ?? ""}`).catch(() => null));
    if (hasLie(diagram)) {
      liarShown = liar;
      void showRequest(diagram?.batch);
    }
  }
  byId("outvoted").hidden = !hasLie(request.diagram);
}

async function toggleEarlyCommit() {
  if (!(await act(`early-commit/${byId("early").ariaChecked === "true" ? "off" : "on"}`, byId("early-switch")))) return;
  requestsShown++;
  request.show(null, "The replicas are restarting. The next request will be drawn here.");
  switched = true;
}

async function forgetLies() {
  byId("verdict").focus(); // The button is about to disappear.
  await act("forget-lies", byId("amnesty"));
}

/** @param {Overview} o */
async function showSwitch(o) {
  byId("early-switch").hidden = !o.demo;
  byId("early").ariaChecked = String(o.earlyCommit);
  const hint = o.earlyCommit
    ? "On: a replica commits as soon as all have sent their prepares. Stop a backup, and show the latest request again."
    : "Off: every request takes the three phases of classic PBFT. Switch it on to save a step.";
  setText(byId("early-hint"), hint);
  if (!switched) return;
  // The first batches after the restart may lack a replica that is still starting.
  const diagram = /** @type {Diagram | null} */ (await get("request").catch(() => null));
  const running = o.replicas.filter((r) => r.process === "running");
  const ready = running.every((r) => diagram?.marks.some((m) => m.lane === r.index && m.kind === "prepared"));
  if (switched && diagram && ready) void showRequest(diagram.batch);
}

async function update() {
  const o = /** @type {Overview} */ (await get("overview"));
  showCluster(o);
  drawChart("throughput", o.samples, (value) => `${number(value)} ${number(value) === "1" ? "request" : "requests"}/s`);
  drawChart("latency", o.samples, (value) => span(value * 1e3));
  log.update(o);
  form.update(o);
  const unknown = o.executed === null ? "Too few replicas answer this page to draw anything." : undefined;
  if (requestsShown === 0 && o.latest !== null) void showRequest();
  else if (requestsShown === 0) request.show(null, unknown ?? noRequest);
  const hint = o.demo
    ? "To cause one, stop the primary, or make it equivocate or hold requests back."
    : "“pbft handover” causes a harmless one.";
  const diagram = /** @type {Diagram | null} */ (await get("view-change"));
  change.show(diagram, unknown ?? `The replicas remember no view change. ${hint}`);
  await showLie(o);
  await showSwitch(o);
}

function setUpTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const root = document.documentElement;
  const isDark = () => (root.dataset.theme ? root.dataset.theme === "dark" : system.matches);
  const label = () => setText(byId("theme"), isDark() ? "Light mode" : "Dark mode");
  byId("theme").addEventListener("click", () => {
    root.dataset.theme = isDark() ? "light" : "dark";
    label();
    withStorage(() => localStorage.setItem("theme", root.dataset.theme ?? ""));
  });
  withStorage(() => (root.dataset.theme = localStorage.getItem("theme") ?? ""));
  system.addEventListener("change", label);
  label();
}

async function run() {
  readSecret();
  // A program that is restarted on the same port prints a URL that differs only after the #.
  addEventListener("hashchange", () => location.hash.startsWith("#key=") && location.reload());
  setUpTheme();
  byId("latest").addEventListener("click", () => void showRequest());
  byId("early").addEventListener("click", () => void toggleEarlyCommit());
  byId("forget").addEventListener("click", () => void forgetLies());
  for (;;) {
    // A frozen command keeps its connections open, so the calls would take long to fail.
    const late = setTimeout(() => showFailure("The command that serves this page is slow to answer."), 5000);
    try {
      if (!document.hidden || byId("content").hidden) await update();
    } catch (error) {
      showFailure(explain(error));
    }
    clearTimeout(late);
    await sleep(500);
  }
}

void run();
