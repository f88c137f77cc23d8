// Tests the page in Chromium, against the real programs. The tests share one demo and run in order.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, afterEach, test } from "node:test";
import { healthy, launch, open, pbft, press, see, serve, submit, write } from "./harness.js";

/** @import {Page} from "playwright-core" */

const browser = await launch();
const demo = await serve("pbftd", "demo");
const { page, faults } = await open(browser, demo.url);

afterEach(() => assert.deepEqual(faults.splice(0), []));
after(() => Promise.all([browser.close(), demo.stop()]));

/**
 * Checks that a diagram has arrows, and that all of them point forwards along its time axis.
 * @param {string} diagram
 * @param {"x" | "y"} axis
 */
async function assertForwards(diagram, axis) {
  const lengths = await page.locator(`${diagram} .arrow line`).evaluateAll(
    (lines, axis) => lines.map((l) => Number(l.getAttribute(`${axis}2`)) - Number(l.getAttribute(`${axis}1`))),
    axis,
  );
  assert.ok(lengths.length > 0 && lengths.every((length) => length >= 0), `the arrows' lengths are ${lengths}`);
}

/**
 * Returns the batch numbers in the log, from the top down.
 * @param {Page} page
 */
async function batches(page) {
  return (await page.locator("#log button").allInnerTexts()).map((text) => Number(text.replace(/\D/g, "")));
}

test("the page shows the members, the load and its latency", async () => {
  await healthy(page);
  assert.equal(await page.locator(".replica").count(), 4);
  await see(page, "#throughput-now", /[1-9].* requests\/s/);
  await see(page, "#latency-now", /\d m?s/);
  await see(page, "#log", "put weather/");
  await see(page, ".replica dl", /State[\d.]+ B.*Disk used[\d.,]+ .iB.*Disk free[\d.,]+ .iB/);
  await see(page, ".replica .version", /pbft.* go1/);
  assert.doesNotMatch(page.url(), /key=/);
  await page.reload();
  await healthy(page);
});

test("a laptop shows the form without scrolling", async () => {
  const bottom = await page.locator("#submit").evaluate((form) => form.getBoundingClientRect().bottom + scrollY);
  assert.ok(bottom < 500, `the form ends ${bottom} pixels below the top`);
});

test("a write with curl stays in sight beside the load, and can be drawn", async () => {
  assert.equal(await page.locator("#yours-box").isVisible(), false);
  await write(demo.api, "first", "put colour red");
  await see(page, "#yours li", /put colour red.*OK.*guest/);
  const link = page.locator("#yours button", { hasText: "See batch" });
  const batch = Number((await link.innerText()).replace(/\D/g, ""));
  await page.waitForFunction((n) => Number(document.querySelector("#log button")?.textContent) > n + 4, batch);
  assert.equal(await page.locator("#yours li").count(), 1);
  await link.click();
  await see(page, "#request .summary", `Batch ${batch}.`);

  await press(page, "In the log");
  await see(page, "#log .own", /guest.*\(you\).*put colour red/);
  assert.equal(await page.locator("#log .own").count(), 1);
  await press(page, "Follow");
});

test("a website cannot write through the demo's proxy", async () => {
  const options = { method: "POST", headers: { Origin: "https://site.example" }, body: '{"data":"put colour black"}' };
  assert.equal((await fetch(`http://${demo.api}/request`, options)).status, 403);
  assert.equal((await pbft("-c", demo.config, "get", "colour")).trim(), "red");
});

test("a request is drawn with every kind of message, and a sentence for each phase", async () => {
  await submit(page, "put colour green");
  await see(page, "#outcome", "The result of put colour green is OK");
  await see(page, "#request .summary", "put colour green");
  for (const kind of ["request", "pre-prepare", "prepare", "commit", "reply"]) {
    await see(page, `#request .phases .kind-${kind}`, /\d m?s.*\./);
    assert.ok(await page.locator(`#request .arrow.kind-${kind}:not(.doubtful)`).count(), `no timed ${kind}`);
  }
  await see(page, "#request .notes", "Clocks differ");
  await assertForwards("#request", "x");
  assert.equal((await pbft("-c", demo.config, "get", "colour")).trim(), "green");
});

test("markup in an operation or a result stays text", async () => {
  const markup = `<img src=x onerror="document.title='run'"><b>bold</b>`;
  await submit(page, `put markup ${markup}`);
  await page.getByLabel("Submit a request").fill("get markup");
  await page.keyboard.press("Enter");
  await see(page, "#outcome", `The result of get markup is ${markup}`);
  const batch = (await page.locator("#outcome button").first().innerText()).replace(/\D/g, "");
  await page.getByLabel("Batch", { exact: true }).fill(batch);
  await page.keyboard.press("Enter");
  await see(page, "#log .result", markup);
  assert.equal(await page.locator("main img, main b").count(), 0);
});

test("the policy forbids turning text into markup", async () => {
  await assert.rejects(page.evaluate(() => void (document.body.innerHTML = "<b>x</b>")), /TrustedHTML/);
  await page.evaluate(() => undefined); // The browser's report of the violation has arrived once this returns.
  faults.splice(0);
});

test("the log can be browsed and followed", async () => {
  const full = () => page.locator("#log button").nth(19).waitFor();
  await page.getByLabel("Batch", { exact: true }).fill("1");
  await press(page, "Go");
  await full();
  await see(page, "#log tr:last-child", "put weather/lisbon sunny");
  const [newest = 0] = await batches(page);
  await press(page, "Newer");
  await full();
  const second = await batches(page);
  assert.ok(second.every((n) => n >= newest), `${second} does not follow batch ${newest}`);
  await press(page, "Older");
  await full();
  assert.equal((await batches(page))[0], newest);
  await press(page, "Follow");
  await page.waitForFunction((n) => Number(document.querySelector("#log button")?.textContent?.replace(/\D/g, "")) > n,
    Math.max(...second));
});

test("stopping the primary by keyboard leads to a view change, which the page explains", async () => {
  const primary = await healthy(page);
  await page.getByRole("button", { name: `Stop replica ${primary}` }).focus();
  await page.keyboard.press("Enter");
  await see(page, "#problems", new RegExp(`Replica ${primary} .*does not answer`));
  await see(page, "#verdict", "working with 3 of 4 replicas");
  await see(page, "#journal", `You stopped replica ${primary}`);
  await see(page, "#change .summary", new RegExp(`as the primary from replica ${primary}\\. Replica.* that `));
  await see(page, "#change .phases", /Accusation.*keeps voting.*View change.*New view/);
  await assertForwards("#change", "x");
  await submit(page, "put colour red");
  await see(page, "#request .notes", `Replica ${primary} reported nothing`);
  await page.getByRole("button", { name: `Restart replica ${primary}` }).press("Enter");
  await see(page, "#journal", `Replica ${primary} answers again`);
  await healthy(page);
  await page.locator("#problems li").first().waitFor({ state: "detached" });
  assert.equal(await page.evaluate(() => document.activeElement?.ariaLabel), `Stop replica ${primary}`);
});

test("the demo begins with three phases, and its switch shows the early commit and the fallback", async () => {
  const toggle = (/** @type {boolean} */ checked) => page.getByRole("switch", { name: "Early commit", checked });
  const classic = /Prepare.*Commit.*Reply/;
  await submit(page, "put phases three");
  await see(page, "#request .phases", classic);
  assert.doesNotMatch(await page.locator("#request").innerText(), /early/);

  await toggle(false).click();
  await see(page, "#journal", "You turned the early commit on");
  await see(page, "#request .summary", /early/);
  const backup = ((await healthy(page)) + 2) % 4;
  // On a busy machine, a quorum of commits can overtake the last prepare.
  for (let i = 0; !(await page.locator("#request .summary").innerText()).includes("It committed early"); i++) {
    assert.ok(i < 100, "no request committed early");
    await submit(page, "put phases two");
  }
  await see(page, "#request .phases", /Prepare.*from all 4.*Reply.*Commit/);
  await assertForwards("#request", "x");

  await press(page, `Stop replica ${backup}`);
  await see(page, "#verdict", "working with 3 of 4 replicas");
  await submit(page, "put phases three again");
  await see(page, "#request .summary", `none came from replica ${backup}`);
  await see(page, "#request .phases", classic);

  await toggle(true).click();
  await toggle(false).waitFor();
  await press(page, `Restart replica ${backup}`);
  await healthy(page);
  await submit(page, "put phases three");
  assert.doesNotMatch(await page.locator("#request").innerText(), /early/);
});

test("events that a faulty replica invents cannot squeeze the votes out of a diagram", async () => {
  const width = await page.evaluate(async (module) => {
    const { draw } = await import(module);
    const hour = 3600e6;
    const invented = Array.from({ length: 80 }, (_, i) => (i - 40) * hour);
    const picture = draw({
      title: "", lanes: [0, 1, 2, 3].map((id) => ({ id, role: "", silent: false })), marks: [],
      arrows: invented.map((at) => ({ kind: "commit", from: 3, to: 0, start: at, end: at, doubt: "unreceived" })),
      phases: [
        { kind: "request", name: "Request", start: -20 * hour, end: 0 },
        { kind: "prepare", name: "Prepare", start: 0, end: 3000 },
      ],
    }, 1000);
    document.body.append(picture);
    const { width } = picture.querySelector(".kind-prepare .band").getBBox();
    picture.remove();
    return width;
  }, "/drawing.js");
  assert.ok(width > 80, `the prepare phase is ${width} pixels wide`);
});

test("the names of the lanes do not overlap at any width of a phone", async () => {
  const crowded = await page.evaluate(async (module) => {
    const { draw } = await import(module);
    const lanes = [0, 1, 2, 3].map((id) => ({ id, role: "new primary", silent: false }));
    const phases = [{ kind: "prepare", name: "Prepare", start: 0, end: 3000 }];
    return Array.from({ length: 30 }, (_, i) => 280 + 8 * i).filter((width) => {
      const picture = draw({ title: "", lanes, marks: [], arrows: [], phases }, width);
      document.body.append(picture);
      const boxes = [...picture.querySelectorAll("text.name")].map((name) => name.getBBox());
      picture.remove();
      return boxes.length !== 4 || boxes.slice(1).some((box, i) => box.x < boxes[i].x + boxes[i].width);
    });
  }, "/drawing.js");
  assert.deepEqual(crowded, []);
});

test("the page fits a narrow screen", async () => {
  await page.setViewportSize({ width: 380, height: 800 });
  await see(page, "#request svg .name", /^R\d$/);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 380);
  await assertForwards("#request", "y");
  await page.setViewportSize({ width: 1200, height: 900 });
});

test("the page follows the system's colour scheme, unless the user chooses one", async () => {
  const isDark = () => page.evaluate(() => Number(/\d+/.exec(getComputedStyle(document.body).backgroundColor)) < 128);
  assert.equal(await isDark(), false);
  await page.emulateMedia({ colorScheme: "dark" });
  assert.equal(await isDark(), true);
  await press(page, "Light mode");
  assert.equal(await isDark(), false);
  await page.reload();
  await healthy(page);
  assert.equal(await isDark(), false);
});

test("requests are ordered past a slow replica, and a wiped one regains its vote", async () => {
  const backup = ((await healthy(page)) + 2) % 4;
  await press(page, `Slow down replica ${backup}`);
  await see(page, ".replica .badge", "slowly");
  await submit(page, "put colour blue");
  await press(page, `Wipe replica ${backup}`);
  await see(page, "#journal", /Epoch \d+ began/);
  await healthy(page);
});

test("without the secret, the page says what to do and shows nothing", async () => {
  const stranger = await open(browser, new URL(demo.url).origin);
  await see(stranger.page, "#verdict", "Open the whole URL");
  assert.equal(await stranger.page.locator("#content").isVisible(), false);
  await stranger.page.close();
});

test("pbft ui has no buttons for the replicas, and shows changes of members and proposals", async (t) => {
  const ui = await serve("pbft", "-c", demo.config, "ui");
  t.after(ui.stop);
  const other = await open(browser, ui.url);
  await healthy(other.page);
  assert.equal(await other.page.locator(".replica button").count(), 0);

  const key = async (/** @type {string} */ name) => (await pbft("key", join(dirname(demo.config), name))).trim();
  const admins = `admins=${await key("admin.pem")},${await key("second.pem")}`;
  await pbft("-c", demo.config, "member", "set", admins, "admin_quorum=2");
  await see(other.page, "#journal", /Epoch \d+ began/);
  await other.page.reload();
  await other.page.locator("#log button").nth(19).waitFor(); // The epoch ended with hundreds of empty batches.
  await assert.rejects(pbft("-c", demo.config, "grant", "alice", await key("alice.pem")), { code: 10 });
  await see(other.page, "#proposals", /1 of 2 approvals.*grant "alice"/);
  await submit(other.page, "put colour yellow");

  await ui.stop();
  await see(other.page, "#verdict", "does not answer. It may have been stopped");
  assert.deepEqual(other.faults, []);
});

test("the demo cleans up after itself", async () => {
  assert.equal(await demo.stop(), 0);
  assert.equal(existsSync(dirname(demo.config)), false);
});
