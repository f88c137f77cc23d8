// The form that submits a request, and the demo's list of the user's requests.

import { CallError, explain, post } from "./api.js";
import { byId, clock, fill, html, inputById, onSubmit, refresh, setText, sleep } from "./dom.js";
import { resultOf } from "./log.js";

/** @import {Child} from "./dom.js" */
/** @import {Log} from "./log.js" */
/** @import {LogLine, Overview, Submission} from "./types.js" */

/**
 * @typedef {object} Write
 * @property {string} op
 * @property {string} name is the idempotency key, or is empty if the cluster has no such keys.
 * @property {boolean} doubtful is set while an attempt that has failed may have been executed.
 */

/** @type {Record<string, string>} */
const examples = { kv: "put colour green", log: "hello" };

/**
 * For this many milliseconds after a press or an outcome, another press of Submit counts as the same one. That covers a
 * double click, a double tap and a key that is held down.
 */
const bounceMs = 1000;

/** Sends one request at a time, so that they are executed in the order in which they were submitted. */
export class Form {
  /** @param {Log} log */
  constructor(log) {
    this.log = log;
    /** @type {Write | undefined} */
    this.latest = undefined;
    this.waiting = false;
    this.bouncesUntil = 0;
    this.unnamed = false;
    this.obstacle = html("span"); // says why the cluster cannot answer

    onSubmit("submit", () => this.submit(inputById("operation").value));
    byId("operation").addEventListener("input", () => (this.bouncesUntil = 0));
  }

  /** @param {Overview} o */
  update(o) {
    this.unnamed = o.unnamed;
    setText(this.obstacle, o.verdict.level === "bad" ? o.verdict.text : "");
    inputById("operation").placeholder = examples[o.application] ?? "";
    byId("yours-box").hidden = o.yours.length === 0;
    refresh(byId("yours"), o.yours, () => o.yours.map((line) => this.yourRow(line)).reverse());
  }

  /** @param {string} op */
  async submit(op) {
    const last = this.latest;
    if (last && this.waiting && op !== last.op) {
      remark("error", code(op), " was not sent, because ", code(last.op), " was still waiting for its result.");
      return;
    }
    if (op === last?.op && (this.waiting || Date.now() < this.bouncesUntil)) {
      this.bouncesUntil = Date.now() + bounceMs;
      remark("hint", "Your presses count as one. To send ", code(op), " again, wait a second after its result.");
      return;
    }

    // A write that may have been executed keeps its name, so that trying again cannot execute it twice.
    const retry = op === last?.op && last.doubtful;
    const write = retry ? last : { op, name: this.unnamed ? "" : newName(), doubtful: false };
    this.latest = write;
    this.waiting = true;
    remark("");
    show("", code(op), " is waiting for the replicas… ", this.obstacle);
    try {
      this.showResult(op, await send(write));
    } catch (error) {
      const advice = write.name ? " Until you reload the page, pressing Submit again cannot execute it twice." : "";
      const doubt = write.doubtful && ` It may have been executed all the same.${advice}`;
      show("error", "There is no result for ", code(op), ". ", explain(error), doubt);
    }
    this.waiting = false;
    this.bouncesUntil = Date.now() + bounceMs;
  }

  /**
   * @param {string} op
   * @param {Submission} submission
   */
  showResult(op, { batch, result, refused }) {
    const links = [
      this.log.diagramButton(batch, `See how it was ordered in batch ${batch}.`),
      " ",
      this.log.logButton(batch, "Find it in the log."),
    ];
    if (refused) show("error", "The application refused ", code(op), " with ", code(result), ". ", ...links);
    else show("", "The result of ", code(op), " is ", result ? code(result) : "empty", ". ", ...links);
  }

  /** @param {LogLine} line */
  yourRow(line) {
    return html(
      "li",
      {},
      code(line.op),
      "→",
      ...resultOf(line),
      html(
        "span",
        { class: "about" },
        html("bdi", { title: line.client }, `${line.client.split("/")[0]}, ${clock(line.time)}`),
        this.log.diagramButton(line.batch, `See batch ${line.batch}`),
        this.log.logButton(line.batch, "In the log"),
      ),
    );
  }
}

/**
 * Sends a write, and repeats it under its name for as long as an outage hides its outcome.
 * @param {Write} write
 */
async function send(write) {
  const [cutOff, gone, notSent, unknown] = [0, 410, 503, 504];
  for (;;) {
    try {
      const submission = /** @type {Submission} */ (await post(`submit?name=${write.name}`, write.op));
      write.doubtful = false;
      return submission;
    } catch (error) {
      const status = error instanceof CallError ? error.status : cutOff;
      if (status === cutOff || status === unknown) write.doubtful = true;
      if (status === gone) write.doubtful = false;
      const again = status === unknown || (status === notSent && write.doubtful);
      if (!again) throw error;
    }
    await sleep(1000);
  }
}

/** Returns a new idempotency key. crypto.randomUUID is missing if the page is served to other machines. */
function newName() {
  return `page-${crypto.getRandomValues(new BigUint64Array(2)).join("-")}`;
}

/** @param {string} text */
function code(text) {
  return html("code", {}, text);
}

/**
 * Shows what has become of the latest write.
 * @param {string} style
 * @param {Child[]} children
 */
function show(style, ...children) {
  byId("outcome").className = `outcome ${style}`;
  fill(byId("outcome"), ...children);
}

/**
 * Says why a press of Submit has sent nothing. The text stays until something is sent.
 * @param {string} style
 * @param {Child[]} children
 */
function remark(style, ...children) {
  byId("unsent").className = `outcome ${style}`;
  fill(byId("unsent"), ...children);
}
