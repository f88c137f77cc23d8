// The ordered log, and the form that adds to it.

import { explain, lines, post } from "./api.js";
import { byId, clock, fill, html, inputById, number, setText, sleep } from "./dom.js";

/** @import {LogLine, Overview, Submission} from "./types.js" */

/** The number of lines in one of the server's responses, and on the page. */
const pageSize = 20;

/** @type {Record<string, string>} */
const examples = { kv: "put colour green", log: "hello" };

/** Shows a page of the log, with the newest entry at the top. While it follows the log, it keeps moving on. */
export class Log {
  /** @param {(batch: number) => void} draw shows the diagram of a batch. */
  constructor(draw) {
    this.draw = draw;
    this.body = byId("log");
    /** @type {LogLine[]} The lines on the page, oldest first. */
    this.shown = [];
    this.from = 1; // the batch at which the current page begins
    this.head = 0; // the last batch that is known to hold a request
    this.step = 0; // how far back the current page went, if "Older" led to it
    this.following = true;
    this.submitting = false;
    /** @type {AbortController | undefined} */
    this.reading = undefined;

    byId("follow").addEventListener("click", () => (this.following ? this.pause() : void this.follow()));
    byId("older").addEventListener("click", () => this.older());
    byId("newer").addEventListener("click", () => void this.browse(this.next() ?? `${this.from}`));
    this.onSubmit("jump", () => this.browse(`${inputById("batch").valueAsNumber}`));
    this.onSubmit("submit", () => this.submit());
    // Rows must not move away from under the keyboard's focus.
    this.body.addEventListener("focusin", () => this.following && this.pause());
    // A browser allows only a few connections to one server, so hidden tabs give theirs up.
    document.addEventListener("visibilitychange", () => {
      if (document.hidden) this.reading?.abort();
      else if (this.following) void this.follow();
    });
  }

  /**
   * @param {string} id
   * @param {() => Promise<void>} action
   */
  onSubmit(id, action) {
    byId(id).addEventListener("submit", (event) => {
      event.preventDefault();
      void action();
    });
  }

  /** @param {Overview} o */
  update(o) {
    this.head = o.latest ?? o.executed ?? this.head;
    inputById("operation").placeholder = examples[o.application] ?? "";
    setText(byId("log-hint"), `Every line is confirmed by at least ${o.tolerated + 1} of ${o.voters} replicas.`);
    if (!this.reading && o.executed !== null) void this.follow();
  }

  /** @param {boolean} following */
  restart(following) {
    this.reading?.abort();
    this.reading = new AbortController();
    this.following = following;
    this.step = 0;
    byId("follow").ariaPressed = String(following);
    return this.reading.signal;
  }

  pause() {
    this.restart(false);
  }

  clear() {
    this.shown = [];
    fill(this.body, noticeRow("There are no requests from here on yet."));
  }

  /** Returns the position after the newest line, or undefined if the page is empty. */
  next() {
    const last = this.shown.findLast((line) => line.batch > 0);
    return last && (last.notice ? `${last.batch + 1}` : `${last.batch}.${last.index + 1}`);
  }

  /** Follows the log. If the cluster is faster than anyone could read, it skips ahead and says so. */
  async follow() {
    const signal = this.restart(true);
    this.clear();
    this.from = Math.max(this.head - pageSize + 2, 1);
    let from = `${this.from}`;
    while (!signal.aborted) {
      const began = performance.now();
      await this.read(from, signal);
      await sleep(1000 - (performance.now() - began));
      from = this.next() ?? from;
      if (!signal.aborted && this.head > parseInt(from) + pageSize) {
        from = `${this.head}`;
        this.notify(`Skipped ahead to batch ${number(this.head)}.`);
      }
    }
  }

  /**
   * Goes back by as many batches as a full page shows. If the last step found nothing older, it goes further, because
   * an epoch ends with hundreds of empty batches.
   */
  older() {
    const batches = this.shown.filter((line) => !line.notice).map((line) => line.batch);
    const fruitless = this.step > 0 && !batches.some((batch) => batch < this.from + this.step);
    const step = fruitless ? 2 * this.step : batches.length === pageSize ? new Set(batches).size : pageSize;
    void this.browse(`${Math.max(this.from - step, 1)}`);
    this.step = step;
  }

  /** @param {string} position */
  async browse(position) {
    const signal = this.restart(false);
    this.clear();
    this.from = parseInt(position);
    await this.read(position, signal);
  }

  /**
   * @param {string} position
   * @param {AbortSignal} signal
   */
  async read(position, signal) {
    try {
      for await (const line of lines(`log?from=${position}`, signal)) {
        if (!signal.aborted) this.add(/** @type {LogLine} */ (line));
      }
    } catch (error) {
      if (!signal.aborted) this.notify(explain(error));
    }
  }

  /** @param {string} notice */
  notify(notice) {
    this.add({ batch: 0, index: 0, time: "", client: "", op: "", result: "", notice });
  }

  /** @param {LogLine} line */
  add(line) {
    if (line.notice && line.notice === this.shown.at(-1)?.notice) return;
    if (this.shown.length === 0) fill(this.body);
    this.shown.push(line);
    this.body.prepend(line.notice ? noticeRow(line.notice) : this.row(line));
    if (this.shown.length > pageSize) {
      this.shown.shift();
      this.body.lastElementChild?.remove();
    }
    if (this.following) this.from = this.shown.find((l) => !l.notice)?.batch ?? this.from;
  }

  /** @param {LogLine} line */
  row(line) {
    return html(
      "tr",
      {},
      html("td", {}, this.diagramButton(line.batch, number(line.batch))),
      html("td", { class: "when" }, html("time", { datetime: line.time, title: line.time }, clock(line.time))),
      html("td", { class: "who" }, html("bdi", {}, line.client)),
      html("td", { class: "op" }, html("code", {}, line.op)),
      html("td", { class: "result" }, html("code", {}, line.result)),
    );
  }

  /**
   * @param {number} batch
   * @param {string} text
   */
  diagramButton(batch, text) {
    const button = html("button", { type: "button", class: "link", title: `Draw batch ${batch}` }, text);
    button.addEventListener("click", () => this.draw(batch));
    return button;
  }

  async submit() {
    if (this.submitting) return;
    this.submitting = true;
    const outcome = byId("outcome");
    outcome.className = "outcome";
    fill(outcome, "Waiting for the replicas…");
    try {
      const { batch, result } = /** @type {Submission} */ (await post("submit", inputById("operation").value));
      const answer = result ? ["The result is ", html("code", {}, result), ". "] : ["The result is empty. "];
      fill(outcome, ...answer, this.diagramButton(batch, `See how it was ordered in batch ${number(batch)}.`));
    } catch (error) {
      outcome.className = "outcome error";
      fill(outcome, explain(error));
    }
    this.submitting = false;
  }
}

/** @param {string} text */
function noticeRow(text) {
  return html("tr", { class: "notice" }, html("td", { colspan: 5 }, text));
}
