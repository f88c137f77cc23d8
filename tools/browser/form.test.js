// Tests the page's form. The tests share a demo without a load, and run in order.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { healthy, launch, open, pbft, press, see, serve, submit, write } from "./harness.js";

const browser = await launch();
const demo = await serve("pbftd", "demo", "--rate", "0");
const { page, faults } = await open(browser, demo.url);

afterEach(() => assert.deepEqual(faults.splice(0), []));
after(() => Promise.all([browser.close(), demo.stop()]));

const field = page.getByLabel("Submit a request");
const button = page.getByRole("button", { name: "Submit", exact: true });

/** @param {string} key */
const add = (key) => JSON.stringify({ op: "add", key, amount: 1 });

/** @param {string} key */
const stored = async (key) => (await pbft("-c", demo.config, "get", key)).trim();

/** Stops the page's clock at a later time than before, so that no test depends on how quickly its presses follow. */
let now = Date.now();
const pause = () => page.clock.setFixedTime((now += 5000));

test("a double click is one write, and a later click is another", async () => {
  await healthy(page);
  await pause();
  await field.fill(add("clicks"));
  await button.click();
  await see(page, "#outcome", "See how"); // A cluster on one machine answers between the two clicks.
  await button.click();
  await see(page, "#outcome", "See how");
  assert.equal(await stored("clicks"), "1");
  await see(page, "#unsent", "Your presses count as one");

  await pause();
  await button.click();
  await see(page, "#outcome", /"value":"?2/);
  assert.equal(await stored("clicks"), "2");
});

test("a write whose answer was lost is not executed twice", async () => {
  await page.route(/api\/submit/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await field.fill(add("lost"));
  await button.click();
  await see(page, "#outcome.error", "It may have been executed");
  await pause();
  await button.click();
  await see(page, "#outcome", /"value":"?1/);
  assert.equal(await stored("lost"), "1");
});

test("a refusal is a failure that names its operation, and a value that begins with ERROR is none", async () => {
  await submit(page, "put note ERROR: only a value");
  for (const [op, result] of [["cas note a b", "MISMATCH"], ["frobnicate", "ERROR"]]) {
    await submit(page, `${op}`);
    await see(page, "#outcome.error", `The application refused ${op} with ${result}`);
    for (const row of ["#yours li", "#log tr"]) await see(page, row, new RegExp(`${op}.*Refused: ${result}`));
  }

  await submit(page, "get note");
  await see(page, "#outcome:not(.error)", "The result of get note is ERROR: only a value");
  for (const row of ["#yours li", "#log tr"]) await see(page, row, /get note→?ERROR: only a value/);
});

test("a new write leaves the keyboard's focus where it is", async () => {
  const link = page.locator("#yours button").first();
  const text = await link.innerText();
  await link.focus();
  await write(demo.api, "focus", "put focus kept");
  await see(page, "#yours li", "put focus kept");
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), text);

  // Once its row has gone, the focus stays on the list.
  for (const key of ["second", "third"]) await write(demo.api, key, `put focus ${key}`);
  await see(page, "#yours li", "put focus third");
  assert.equal(await page.evaluate(() => document.activeElement?.id), "yours");
});

test("a phone shows an ordinary request in full", async (t) => {
  await page.setViewportSize({ width: 360, height: 640 });
  t.after(() => page.setViewportSize({ width: 1200, height: 900 }));
  await submit(page, "put favourite-colour green");
  await see(page, "#yours li", "put favourite-colour green");
  const cut = await page.locator("#yours code").evaluateAll((all) => all.filter((e) => e.scrollWidth > e.clientWidth));
  assert.equal(cut.length, 0);
});

test("without a quorum, the form says why it waits and what it has not sent, and shows the result later", async () => {
  const primary = await healthy(page);
  const stopped = [(primary + 2) % 4, (primary + 3) % 4];
  for (const i of stopped) await press(page, `Stop replica ${i}`);
  await see(page, "#verdict", "Without a quorum");

  // The first attempt ends as it would after the server's timeout.
  await page.route(/api\/submit/, (route) => route.fulfill({ status: 504, json: {} }), { times: 1 });
  for (const op of ["put a first", "put b second"]) {
    await field.fill(op);
    await button.click();
  }
  await see(page, "#submit-panel", "put b second was not sent, because put a first was still waiting");
  await see(page, "#outcome", /put a first is waiting.*Without a quorum/);
  await see(page, "#consequences-box", "not ready");
  assert.doesNotMatch(await page.locator("#state").innerText(), /not ready|execute nothing/);

  await press(page, `Restart replica ${stopped[0]}`);
  await see(page, "#outcome:not(.error)", "The result of put a first is OK");
  await see(page, "#unsent.error", "put b second was not sent");
  await assert.rejects(stored("b"));
  await button.click();
  await see(page, "#outcome", "The result of put b second is OK");
  assert.equal(await page.locator("#unsent").innerText(), "");
});
