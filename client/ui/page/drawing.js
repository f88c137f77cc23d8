// Draws a space-time diagram. Time runs to the right, or downwards if the screen is narrow.

import { html, span, svg } from "./dom.js";

/** @import {Arrow, Diagram} from "./types.js" */

/** The length along the time axis of an arrow whose duration is unknown, in pixels. */
const guess = 16;

/** @type {Record<string, {name: string, path: string}>} The symbols for the steps that a replica takes. */
const symbols = {
  prepared: { name: "prepared", path: "M-4.5 0a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0" },
  committed: { name: "committed", path: "M0-8L8 0L0 8L-8 0Z" },
  executed: { name: "executed", path: "M-3.5-3.5h7v7h-7Z" },
  heard: { name: "last message from the primary", path: "M-1.5-7h3v14h-3Z" },
  waiting: { name: "timer starts", path: "M-5-6h10L-5 6h10Z" },
  asked: { name: "asks for a new view", path: "M0-7L6.5 5H-6.5Z" },
  installed: { name: "enters the new view", path: "M-4.5 0a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0" },
};

/** @param {number} id */
export function laneName(id) {
  return id < 0 ? "The client" : `Replica ${id}`;
}

/** @param {Arrow} a */
export function arrowName(a) {
  return `${a.false ? "false " : ""}${a.kind} from ${laneName(a.from)} to ${laneName(a.to)}`.toLowerCase();
}

/** @param {Arrow} a */
export function arrowTime(a) {
  if (!a.doubt) return span(a.end - a.start);
  return {
    unsent: "its departure was not reported",
    unreceived: "its arrival was not reported",
    backwards: "the two clocks contradict each other",
  }[a.doubt];
}

/** The voting phases. Their times are confirmed by several replicas, so no single replica can stretch them. */
const voting = ["prepare", "commit", "view-change", "new-view"];

/**
 * The time between two events. Its length is the space that it gets in the diagram, which is less than its duration if
 * it is cut short.
 * @typedef {{start: number, end: number, length: number}} Stretch
 */

/** @param {Stretch[]} stretches */
function room(stretches) {
  return stretches.reduce((sum, s) => sum + s.length, 0);
}

/**
 * Cuts long pauses short. Otherwise a timeout of two seconds would squeeze the messages that follow it into one pixel.
 * @param {number[]} times are distinct, and in ascending order.
 * @returns {Stretch[]}
 */
function cutPauses(times) {
  const gaps = times.slice(1).map((end, i) => ({ start: times[i] ?? end, end, length: end - (times[i] ?? end) }));
  let limit = Infinity;
  for (let round = 0; round < 64; round++) {
    limit = Math.max(gaps.reduce((sum, gap) => sum + Math.min(gap.length, limit), 0) / 8, 400);
  }
  return gaps.map((gap) => (gap.length > 3 * limit ? { ...gap, length: limit } : gap));
}

/**
 * Divides a diagram's time into stretches. A faulty replica could invent so many events that no gap between them looks
 * like a pause. To counter that, the parts outside the voting phases are each collapsed into a single stretch, longest
 * first, until the voting phases have enough space.
 * @param {Diagram} d
 */
function divideTime(d) {
  const all = [...[...d.arrows, ...d.phases].flatMap((x) => [x.start, x.end]), ...d.marks.map((m) => m.at)];
  let times = [...new Set(all)].sort((a, b) => a - b);
  let stretches = cutPauses(times);
  const within = (/** @type {{start: number, end: number}} */ part) =>
    stretches.filter((s) => s.start >= part.start && s.end <= part.end);
  const votes = d.phases.filter((p) => voting.includes(p.kind) && p.end > p.start);
  const others = [
    { start: times[0] ?? 0, end: d.phases[0]?.start ?? 0 },
    ...d.phases.filter((p) => !voting.includes(p.kind)),
    { start: d.phases.at(-1)?.end ?? 0, end: times.at(-1) ?? 0 },
  ];
  for (const part of others.sort((a, b) => b.end - b.start - (a.end - a.start))) {
    if (votes.length === 0 || room(votes.flatMap(within)) >= room(stretches) / 10) break;
    times = times.filter((t) => t <= part.start || t >= part.end);
    stretches = cutPauses(times);
  }
  return stretches;
}

/**
 * Maps times to the range from 0 to 1, and lists the pauses that were cut short.
 * @param {Diagram} d
 */
function timeScale(d) {
  const stretches = divideTime(d);
  const total = room(stretches) || 1;
  /** @param {number} time */
  const place = (time) => {
    const passed = (/** @type {Stretch} */ s) => Math.min(Math.max((time - s.start) / (s.end - s.start), 0), 1);
    return stretches.reduce((sum, s) => sum + s.length * passed(s), 0) / total;
  };
  const pauses = stretches
    .filter((s) => s.length < s.end - s.start)
    .map((s) => ({ from: place(s.start), to: place(s.end), took: s.end - s.start }));
  return { pauses, place };
}

/** The geometry of a diagram. "Along" is the direction of time, and "across" that of the lanes. */
class Frame {
  /**
   * @param {Diagram} d
   * @param {number} width
   */
  constructor(d, width) {
    this.lanes = d.lanes.map((lane) => lane.id);
    this.upright = width < 600;
    // The lanes lie between the margins near and far, and time runs from start to end.
    this.near = this.upright ? 62 : 30;
    this.pitch = this.upright ? (width - this.near - 22) / d.lanes.length : Math.max(250 / d.lanes.length, 34);
    this.far = this.near + this.pitch * d.lanes.length;
    this.start = this.upright ? 44 + guess : 96 + guess;
    this.end = this.upright ? 640 : width - guess - 8;
    this.size = this.upright ? [width, this.end + guess + 8] : [width, this.far + 24];
    this.scale = timeScale(d);
  }

  /** @param {number} share */
  between(share) {
    return this.start + share * (this.end - this.start);
  }

  /** @param {number} time */
  along(time) {
    return this.between(this.scale.place(time));
  }

  /** @param {number} lane */
  across(lane) {
    return this.near + this.pitch * (this.lanes.indexOf(lane) + 0.5);
  }

  /**
   * @param {number} along
   * @param {number} across
   */
  point(along, across) {
    const [x, y] = this.upright ? [across, along] : [along, across];
    return { x: Math.round(x * 10) / 10, y: Math.round(y * 10) / 10 };
  }

  /** @param {[number, number][]} points */
  path(...points) {
    return `M${points.map(([along, across]) => Object.values(this.point(along, across)).join(" ")).join("L")}`;
  }

  /**
   * @param {number} from
   * @param {number} to
   * @param {number} near
   * @param {number} far
   */
  box(from, to, near, far) {
    return `${this.path([from, near], [to, near], [to, far], [from, far])}Z`;
  }
}

/**
 * @param {Diagram} d
 * @param {number} width
 */
export function draw(d, width) {
  const f = new Frame(d, width);
  const [w = 0, h = 0] = f.size;
  return svg(
    "svg",
    { class: "diagram", width: w, height: h, viewBox: `0 0 ${w} ${h}`, role: "img", "aria-label": d.title },
    ...drawPhases(d, f),
    ...drawAxis(d, f),
    ...drawLanes(d, f),
    ...drawPauses(f),
    ...d.arrows.map((a) => drawArrow(a, f)),
    ...d.marks.map((m) => {
      const { x, y } = f.point(f.along(m.at), f.across(m.lane));
      const shape = { class: `mark ${m.kind}`, d: symbols[m.kind]?.path ?? "", transform: `translate(${x} ${y})` };
      return svg("path", shape, svg("title", {}, `${laneName(m.lane)} ${m.text}, at ${span(m.at)}`));
    }),
  );
}

/**
 * @param {Diagram} d
 * @param {Frame} f
 */
function drawPhases(d, f) {
  return d.phases.map((phase, i) => {
    const [from, to] = [f.along(phase.start), f.along(phase.end)];
    const fits = !f.upright && to - from > 7 * phase.name.length + 20;
    const edge = f.upright ? f.far : f.near - 3;
    const label = f.point((from + to) / 2 + (f.upright ? 4 : 0), f.upright ? f.far + 13 : f.near - 11);
    return svg(
      "g",
      { class: `kind-${phase.kind}` },
      svg("path", { class: "band", d: f.box(from, to, f.near, f.far) }),
      svg("path", { class: "cap", d: f.box(from, to, edge, edge + 3) }),
      to - from > 6 && svg("text", { class: "phase", ...label }, fits ? `${i + 1} ${phase.name}` : `${i + 1}`),
    );
  });
}

/**
 * Labels the boundaries of the phases with their times, as far as there is room.
 * @param {Diagram} d
 * @param {Frame} f
 */
function drawAxis(d, f) {
  let taken = -Infinity;
  return [0, ...d.phases.map((phase) => phase.end)].flatMap((time) => {
    const at = f.along(time);
    if (at - taken < (f.upright ? 14 : 62)) return [];
    taken = at;
    // After a long pause, three significant digits would give all the later labels the same text.
    const text = time === 0 ? "0" : time >= 1e6 && time < 1e8 ? `${(time / 1e6).toFixed(3)} s` : span(time);
    const label = f.upright ? f.point(at + 4, f.near - 8) : f.point(Math.min(at, f.end - 4), f.far + 18);
    return [
      svg("path", { class: "tick", d: f.path([at, f.near - (f.upright ? 4 : 0)], [at, f.far + (f.upright ? 0 : 4)]) }),
      svg("text", { class: "time", ...label, "text-anchor": f.upright ? "end" : "middle" }, text),
    ];
  });
}

/**
 * @param {Diagram} d
 * @param {Frame} f
 */
function drawLanes(d, f) {
  return d.lanes.flatMap((lane) => {
    const at = f.across(lane.id);
    const roomy = !f.upright || f.pitch > 80; // "Replica 10" is 77 pixels wide in DejaVu Sans.
    const name = lane.id < 0 ? "Client" : roomy ? `Replica ${lane.id}` : `R${lane.id}`;
    const role = roomy ? lane.role : lane.role.replace(/ primary$|this client/, "");
    const anchor = { "text-anchor": f.upright ? "middle" : "start" };
    const first = f.upright ? f.point(16, at) : f.point(0, at + (role ? -2 : 4));
    const line = f.path([f.start - guess, at], [f.end + guess, at]);
    return [
      svg("path", { class: lane.silent ? "lane silent" : "lane", d: line }),
      svg("text", { class: "name", ...first, ...anchor }, name),
      svg("text", { class: "role", x: first.x, y: first.y + 14, ...anchor }, role),
    ];
  });
}

/**
 * Marks each pause that was cut short with a zigzag and its real length.
 * @param {Frame} f
 */
function drawPauses(f) {
  return f.scale.pauses.flatMap(({ from, to, took }) => {
    const middle = f.between((from + to) / 2);
    /** @type {[number, number][]} */
    const zigzag = [];
    for (let at = f.near; at <= f.far; at += 8) zigzag.push([middle + (zigzag.length % 2 ? 3 : -3), at]);
    const label = f.point(middle + (f.upright ? 4 : 0), f.upright ? f.near + f.pitch : f.near + f.pitch + 4);
    return [
      svg("path", { class: "pause", d: f.path(...zigzag) }),
      svg("text", { class: "pause-length", ...label }, span(took)),
    ];
  });
}

/**
 * @param {Arrow} a
 * @param {Frame} f
 */
function drawArrow(a, f) {
  const from = f.point(f.along(a.start) - (a.doubt === "unsent" ? guess : 0), f.across(a.from));
  const to = f.point(f.along(a.end) + (a.doubt === "unreceived" ? guess : 0), f.across(a.to));
  const angle = Math.round((Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI);
  const lost = a.doubt === "unreceived" && a.to >= 0;
  const tip = lost
    ? { class: "cross", d: "M-3-3L3 3M3-3L-3 3", transform: `translate(${to.x} ${to.y})` }
    : { class: "head", d: "M0 0L-8-3V3Z", transform: `translate(${to.x} ${to.y}) rotate(${angle})` };
  return svg(
    "g",
    { class: `arrow kind-${a.kind}${a.doubt ? " doubtful" : ""}${a.false ? " false" : ""}` },
    svg("title", {}, `${arrowName(a)}: ${arrowTime(a)}`),
    svg("line", { x1: from.x, y1: from.y, x2: to.x, y2: to.y }),
    svg("path", tip),
    a.false && svg("text", { x: to.x + 7, y: to.y - 7 }, "lie"),
  );
}

/**
 * Returns the key to the symbols that a diagram uses.
 * @param {Diagram} d
 */
export function legend(d) {
  const item = (/** @type {string} */ kind, /** @type {string} */ path, /** @type {string} */ text) => {
    const box = { class: "diagram", width: 16, height: 16, viewBox: "-8 -8 16 16", "aria-hidden": "true" };
    return html("li", {}, svg("svg", box, svg("path", { class: kind, d: path })), text);
  };
  const used = Object.entries(symbols).filter(([kind]) => d.marks.some((m) => m.kind === kind));
  return html(
    "ul",
    { class: "legend" },
    ...used.map(([kind, symbol]) => item(`mark ${kind}`, symbol.path, symbol.name)),
    d.arrows.some((a) => a.false) && item("false-key", "M-8 0H8", "a message that differs from what was agreed"),
    d.arrows.some((a) => a.doubt) && item("lane silent", "M-8 0H8", "a message that only one side has timed"),
    timeScale(d).pauses.length > 0 && item("pause", "M-3-8L3-3L-3 3L3 8", "a pause that is not to scale"),
  );
}
