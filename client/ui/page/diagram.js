// A space-time diagram with its explanation. drawing.js draws the picture itself.

import { fill, html, span } from "./dom.js";
import { arrowName, arrowTime, draw, laneName, legend } from "./drawing.js";

/** @import {Diagram, Phase} from "./types.js" */

const aboutTimes =
  "Every time is a claim by the replica that measured it, on its own clock. Clocks differ, so the lines are " +
  "aligned only to within a round trip, and so that no arrow points backwards.";

export class DiagramPanel {
  /** @param {HTMLElement} element */
  constructor(element) {
    this.element = element;
    this.picture = html("div", { class: "picture" });
    /** @type {Diagram | null} */
    this.diagram = null;
    this.key = "";
    this.width = 0;
    new ResizeObserver(() => {
      if (element.clientWidth !== this.width) requestAnimationFrame(() => this.redraw());
    }).observe(element);
  }

  /**
   * @param {Diagram | null} d
   * @param {string} otherwise is shown if there is no diagram.
   */
  show(d, otherwise) {
    // The alignment of the clocks varies a little from one response to the next, which is no reason to redraw.
    const doubts = d?.arrows.filter((a) => a.doubt).length;
    const key = d ? JSON.stringify([d.title, d.summary, d.marks.length, d.arrows.length, doubts]) : otherwise;
    if (key === this.key) return;
    this.key = key;
    this.diagram = d;
    if (!d) {
      fill(this.element, html("p", { class: "empty" }, otherwise));
      return;
    }
    delete this.picture.dataset.only;
    fill(
      this.element,
      html("p", { class: "summary" }, html("strong", {}, `${d.title}. `), d.summary),
      this.picture,
      legend(d),
      html("ol", { class: "phases" }, ...d.phases.map((phase, i) => this.explain(d, phase, i))),
      html("ul", { class: "notes" }, ...[...d.notes, aboutTimes].map((note) => html("li", {}, note))),
      table(d),
    );
    this.redraw();
  }

  redraw() {
    this.width = this.element.clientWidth;
    if (this.diagram && this.width > 0) fill(this.picture, draw(this.diagram, this.width));
  }

  /**
   * Returns the explanation of a phase. If the phase has messages, its heading is a button that singles them out.
   * @param {Diagram} d
   * @param {Phase} phase
   * @param {number} i
   */
  explain(d, phase, i) {
    const name = [html("span", { class: "step" }, `${i + 1}`), phase.name];
    let heading = html("span", { class: "name" }, ...name);
    if (d.arrows.some((a) => a.kind === phase.kind)) {
      const attributes = { type: "button", class: "name", "aria-pressed": "false", title: "Show only these messages" };
      heading = html("button", attributes, ...name);
      heading.addEventListener("click", () => {
        const only = this.picture.dataset.only === phase.kind ? undefined : phase.kind;
        for (const button of this.element.querySelectorAll("button.name")) button.ariaPressed = "false";
        heading.ariaPressed = String(only !== undefined);
        if (only) this.picture.dataset.only = only;
        else delete this.picture.dataset.only;
      });
    }
    const took = html("span", { class: "took" }, span(phase.end - phase.start));
    return html("li", { class: `kind-${phase.kind}` }, html("h3", {}, heading, took), html("p", {}, phase.text));
  }
}

/**
 * Returns the diagram as a table, for users who cannot see the picture or hover over it.
 * @param {Diagram} d
 */
function table(d) {
  const rows = [
    ...d.arrows.map((a) => ({
      at: a.start,
      text: arrowName(a),
      took: arrowTime(a),
    })),
    ...d.marks.map((m) => ({ at: m.at, text: `${laneName(m.lane).toLowerCase()} ${m.text}`, took: "" })),
  ].sort((a, b) => a.at - b.at);
  const head = html("tr", {}, ...["Time", "Event", "In transit"].map((name) => html("th", {}, name)));
  const body = rows.map((r) => html("tr", {}, ...[span(r.at), r.text, r.took].map((cell) => html("td", {}, cell))));
  return html(
    "details",
    {},
    html("summary", {}, `All ${d.arrows.length} messages and their times`),
    html("table", {}, html("thead", {}, head), html("tbody", {}, ...body)),
  );
}
