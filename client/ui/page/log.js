// The ordered log.

import { explain, lines } from "./api.js";
import { byId, clock, fill, goTo, html, inputById, link, onSubmit, setText, sleep } from "./dom.js";

/** @import {LogLine, Overview} from "./types.js" */

/** The number of lines in one of the server's responses, and on the page. */
const pageSize = 20;

/** Shows a page of the log, with the newest entry at the top. In follow mode, the page advances with the log. */
export class Log {
  /** @param {(batch: number) => void} draw shows the diagram of a batch. */
  constructor(draw) {
    this.draw = draw;
    this.body = byId("log");
    /** @type {LogLine[]} The lines on the page, oldest first. */
    this.shown = [];
    this.position = "1"; // the position from which the current page was requested
    this.executed = 0; // the last batch that has been executed
    this.epoch = 0; // the last epoch that the replicas have agreed on
    this.head = 0; // the last batch that is known to hold a request
    this.following = true;
    /** @type {AbortController | undefined} */
    this.reading = undefined;

    byId("follow").addEventListener("click", () => (this.following ? this.pause() : void this.follow()));
    byId("older").addEventListener("click", () => void this.browse("before", this.first()));
    byId("newer").addEventListener("click", () => void this.browse("from", this.next()));
    onSubmit("jump", () => this.browse("from", `${inputById("batch").valueAsNumber}`));
    // Rows must not move while one of them has the keyboard focus.
    this.body.addEventListener("focusin", () => this.following && this.pause());
    // A browser allows only a few connections to one server, so a hidden tab closes its connection.
    document.addEventListener("visibilitychange", () => {
      if (document.hidden) this.reading?.abort();
      else if (this.following && this.reading) void this.follow();
    });
  }

  /** @param {Overview} o */
  update(o) {
    // A cluster that keeps nothing on disk begins a new log when all its replicas restart.
    const shrunk = o.executed !== null && o.executed < this.executed;
    // A seal, which begins an epoch, may have dropped or changed the lines that are shown.
    const epoch = o.position?.epoch ?? this.epoch;
    const outdated = this.following && (shrunk || epoch !== this.epoch);
    this.epoch = epoch;
    this.executed = o.executed ?? this.executed;
    this.head = o.latest ?? this.executed;
    setText(byId("log-hint"), `Every line is confirmed by at least ${o.tolerated + 1} of ${o.voters} replicas.`);
    if (o.executed !== null && (outdated || !this.reading)) void this.follow();
  }

  /** @param {boolean} following */
  restart(following) {
    this.reading?.abort();
    this.reading = new AbortController();
    this.following = following;
    byId("follow").ariaPressed = String(following);
    return this.reading.signal;
  }

  pause() {
    this.restart(false);
  }

  /** @param {string} position */
  clear(position) {
    this.position = position;
    this.shown = [];
    fill(this.body, noticeRow("Waiting for requests…"));
  }

  /** Returns the position after the newest line. */
  next() {
    const last = this.shown.findLast((line) => line.batch > 0);
    return !last ? this.position : last.notice ? `${last.batch + 1}` : `${last.batch}.${last.index + 1}`;
  }

  /** Returns the position of the oldest line, or the end of the log if the page lies beyond that. */
  first() {
    const first = this.shown.find((line) => line.batch > 0);
    if (!first) return parseInt(this.position) > this.executed ? `${this.executed + 1}` : this.position;
    return first.notice ? `${first.batch + 1}` : `${first.batch}.${first.index}`;
  }

  /** Follows the log. If the cluster is faster than anyone could read, it skips ahead and says so. */
  async follow() {
    const signal = this.restart(true);
    let from = `${this.executed + 1}`;
    this.clear(from);
    await this.read(`before=${from}`, signal);
    while (!signal.aborted) {
      const began = performance.now();
      from = (await this.read(`from=${from}`, signal)) ? this.next() : from;
      await sleep(1000 - (performance.now() - began));
      if (!signal.aborted && this.head > parseInt(from) + pageSize) {
        from = `${this.head}`;
        this.notify(`Skipped ahead to batch ${this.head}.`);
      }
    }
  }

  /**
   * Shows the page that begins at a position, or the one that ends just before it.
   * @param {"from" | "before"} direction
   * @param {string} position
   */
  async browse(direction, position) {
    const signal = this.restart(false);
    this.clear(position);
    await this.read(`${direction}=${position}`, signal);
  }

  /**
   * Adds the lines of one response, and reports whether any of them had a position.
   * @param {string} query
   * @param {AbortSignal} signal
   */
  async read(query, signal) {
    let moved = false;
    try {
      for await (const value of lines(`log?${query}`, signal)) {
        const line = /** @type {LogLine} */ (value);
        if (!signal.aborted) this.add(line);
        moved ||= line.batch > 0;
      }
    } catch (error) {
      if (!signal.aborted) this.notify(explain(error));
    }
    return moved;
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
  }

  /** @param {LogLine} line */
  row(line) {
    return html(
      "tr",
      line.yours ? { class: "own" } : {},
      html("td", {}, this.diagramButton(line.batch, `${line.batch}`)),
      html("td", { class: "when" }, html("time", { datetime: line.time, title: line.time }, clock(line.time))),
      html("td", { class: "who" }, html("bdi", {}, line.client), line.yours && html("strong", {}, " (you)")),
      html("td", { class: "op" }, html("code", {}, line.op)),
      html("td", { class: "result" }, ...resultOf(line)),
    );
  }

  /**
   * @param {number} batch
   * @param {string} text
   */
  diagramButton(batch, text) {
    return link(text, `Draw batch ${batch}`, () => this.draw(batch));
  }

  /**
   * Returns a button that shows the log with a batch at its top.
   * @param {number} batch
   * @param {string} text
   */
  logButton(batch, text) {
    return link(text, `Show batch ${batch} in the log`, async () => {
      goTo("log-title");
      await this.browse("before", `${batch + 1}`);
    });
  }
}

/**
 * Returns a line's result, marked if it is a refusal.
 * @param {LogLine} line
 */
export function resultOf(line) {
  return [line.refused && html("strong", { class: "refused" }, "Refused: "), html("code", {}, line.result)];
}

/** @param {string} text */
function noticeRow(text) {
  return html("tr", { class: "notice" }, html("td", { colspan: 5 }, text));
}
