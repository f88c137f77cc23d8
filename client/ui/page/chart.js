// The charts of throughput and latency.

import { byId, fill, setText, svg } from "./dom.js";

/** @import {Sample} from "./types.js" */

const height = 84;
const plotTop = 16;
const plotBottom = height - 18;
const windowMs = 60000;

/**
 * Draws the last minute of one series. A stretch without values is left blank.
 * @param {"throughput" | "latency"} series
 * @param {Sample[]} samples
 * @param {(value: number) => string} format
 */
export function drawChart(series, samples, format) {
  const last = samples.at(-1);
  if (!last) return;
  const width = byId(series).clientWidth;
  const points = samples
    .map((s) => ({ age: Date.parse(last.time) - Date.parse(s.time), value: s[series] }))
    .filter((p) => p.age <= windowMs);
  const top = roundUp(Math.max(...points.map((p) => p.value ?? 0)));

  /** @type {[number, number][][]} */
  const runs = [[]];
  for (const { age, value } of points) {
    if (value === null) runs.push([]);
    else runs.at(-1)?.push([width * (1 - age / windowMs), plotBottom - ((plotBottom - plotTop) * value) / top]);
  }
  const shapes = runs.flatMap((run) => {
    const [first, end] = [run[0], run.at(-1)];
    if (!first || !end) return [];
    const d = `M${run.join("L")}h0`;
    return [
      svg("path", { class: "area", d: `${d}V${plotBottom}H${first[0]}Z` }),
      svg("path", { class: "line", d }),
    ];
  });
  const current = last[series];
  const reading = current !== null ? format(current) : series === "latency" ? "no recent request" : "unknown";
  setText(byId(`${series}-now`), reading);
  fill(
    byId(series),
    svg(
      "svg",
      { width, height, role: "img", "aria-label": `The ${series} during the last minute. It is now ${reading}.` },
      svg("path", { class: "grid", d: `M0 ${plotTop}H${width}M0 ${plotBottom}H${width}` }),
      ...shapes,
      svg("text", { x: 0, y: plotTop - 5 }, format(top)),
      svg("text", { x: 0, y: height - 3 }, "a minute ago"),
      svg("text", { x: width, y: height - 3, "text-anchor": "end" }, "now"),
    ),
  );
}

/**
 * Rounds a value up to the next number in the series 1, 2, 5, 10, 20 and so on.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return power * ([1, 2, 5].find((step) => step * power >= value) ?? 10);
}
