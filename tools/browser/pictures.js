// Runs the demo, and writes the README's screenshot and the diagrams for docs/internals/protocol.md into a directory.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { healthy, launch, open, press, see, serve, submit, write } from "./harness.js";

/** @import {Page} from "playwright-core" */

/**
 * Returns a diagram as a file of its own, with its legend and with the page's styles written into it. This function
 * runs in the browser.
 * @param {Element} panel
 */
function standalone(panel) {
  const ns = "http://www.w3.org/2000/svg";
  const properties = ["fill", "stroke", "stroke-width", "stroke-dasharray", "stroke-linejoin", "paint-order",
    "opacity", "font-size", "font-weight", "text-anchor"];
  /**
   * @param {Element} original
   * @returns {Element}
   */
  const copy = (original) => {
    const element = /** @type {Element} */ (original.cloneNode(original.childElementCount === 0));
    const [own, inherited] = [original, original.parentElement ?? original].map((e) => getComputedStyle(e));
    for (const name of properties) {
      const value = own?.getPropertyValue(name) ?? "";
      if (value !== inherited?.getPropertyValue(name)) element.setAttribute(name, value);
    }
    element.removeAttribute("class");
    element.append(...[...original.children].map(copy));
    return element;
  };
  const diagram = /** @type {SVGSVGElement} */ (panel.querySelector(".picture svg"));
  const { width, height } = diagram.viewBox.baseVal;
  const parts = [...diagram.children].map((child) => copy(child).outerHTML);
  let x = 0;
  for (const item of panel.querySelectorAll(".legend li")) {
    const symbol = copy(/** @type {Element} */ (item.querySelector("path"))).outerHTML;
    parts.push(`<g transform="translate(${x + 8} ${height + 16})">${symbol}` +
      `<text x="13" y="4" font-size="11" fill="#596275">${item.textContent}</text></g>`);
    x += Math.round(36 + 5.2 * (item.textContent?.length ?? 0));
  }
  // The band of a short phase has room only for its number, so the phases are also listed below the legend.
  const phases = [...panel.querySelectorAll(".phases h3")].map((heading) => {
    const [step, took] = [".step", ".took"].map((selector) => heading.querySelector(selector));
    const colour = getComputedStyle(step ?? heading).backgroundColor;
    const name = `${step?.textContent} ${step?.nextSibling?.textContent}`;
    return `<tspan fill="${colour}">${name}: ${took?.textContent}\u2003\u2003</tspan>`;
  });
  parts.push(`<text y="${height + 44}" font-size="12" font-weight="600">${phases.join("")}</text>`);
  const box = `-12 -6 ${Math.max(width, x) + 24} ${height + 62}`;
  return `<svg xmlns="${ns}" viewBox="${box}" font-family="Helvetica, Arial, sans-serif">\n` +
    `<rect x="-12" y="-6" width="100%" height="100%" rx="8" fill="#fff"/>\n${parts.join("\n")}\n</svg>\n`;
}

/**
 * @param {Page} page
 * @param {string} panel
 * @param {string} name
 */
async function saveDiagram(page, panel, name) {
  await writeFile(join(directory, name), await page.locator(panel).evaluate(standalone));
}

const directory = process.argv[2] ?? ".";
const browser = await launch();
const demo = await serve("pbftd", "demo");
try {
  const { page } = await open(browser, demo.url, { viewport: { width: 1120, height: 1800 } });
  const primary = await healthy(page);
  await page.waitForTimeout(10000); // The charts need something to show.
  await write(demo.api, "first", "put colour red");
  await submit(page, "put size 3");
  await page.waitForTimeout(1000);
  await saveDiagram(page, "#request", "normal-case.svg");

  await press(page, `Stop replica ${primary}`);
  await see(page, "#change .phases", "Back to work");
  await page.waitForTimeout(1000);
  await saveDiagram(page, "#change", "view-change.svg");

  await write(demo.api, "second", "put colour green");
  await page.waitForTimeout(5000);
  await page.evaluate(() => scrollTo(0, 0));
  const panel = await page.locator("#request .phases").boundingBox();
  const clip = { x: 0, y: 0, width: 1120, height: (panel?.y ?? 1800) - 4 };
  await page.locator("h1").click(); // This takes the focus off the button.
  await page.screenshot({ path: join(directory, "ui.png"), clip });
} finally {
  await Promise.all([browser.close(), demo.stop()]);
}
