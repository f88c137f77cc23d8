// Tests the demo's lies. A liar stays named, so these tests have a demo of their own. They run in order.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { healthy, launch, open, press, see, serve, submit } from "./harness.js";

const browser = await launch();
const demo = await serve("pbftd", "demo");
const { page, faults } = await open(browser, demo.url);

afterEach(() => assert.deepEqual(faults.splice(0), []));
after(() => Promise.all([browser.close(), demo.stop()]));

test("a primary that holds requests back is timed by the others, and replaced", async () => {
  const liar = await healthy(page);
  const backup = (liar + 2) % 4;
  assert.ok(await page.getByRole("button", { name: `Hold back as replica ${backup}` }).isDisabled());

  await press(page, `Hold back as replica ${liar}`);
  await see(page, "#journal", `You told replica ${liar} to hold requests back`);
  await see(page, "#journal li", new RegExp(`in place of replica ${liar}.*kept requests waiting`));
  await see(page, "#change .phases", /Witnesses.*time it themselves.*Accusation.*New view/);
  await submit(page, "put patience rewarded");
  await see(page, "#outcome", "is OK");

  // A delay proves no lie, but the replica still counts as the demo's one liar.
  assert.equal(await page.locator(".badge", { hasText: "caught lying" }).count(), 0);
  await press(page, `Hold back as replica ${await healthy(page)}`);
  await see(page, "#action-error", `Tell replica ${liar} to stop lying first`);
  await press(page, `Stop lying as replica ${liar}`);
  await see(page, "#journal", `You told replica ${liar} to stop lying`);
});

test("a wrong result is outvoted, and only the liar is named", async () => {
  const liar = await healthy(page);
  await press(page, `Lie as replica ${liar}`);
  await see(page, "#verdict", `Replica ${liar} has been caught lying`);
  await see(page, "#journal", new RegExp(`Replica ${liar} .*false results`));
  await page.getByRole("link", { name: "See how a wrong result is outvoted" }).click();
  await see(page, "#request .summary", `Replica ${liar} replied "a lie by replica ${liar}", but was outvoted`);
  assert.equal(await page.locator("#request .arrow.false").count(), 1);
  assert.equal(await page.locator(".badge", { hasText: "caught lying" }).count(), 1);
  await submit(page, "put truth told");
  await see(page, "#outcome", "is OK");

  await press(page, `Lie as replica ${(liar + 1) % 4}`);
  await see(page, "#action-error", `Tell replica ${liar} to stop lying first`);
  await press(page, `Stop lying as replica ${liar}`);
  await see(page, "#journal", `You told replica ${liar} to stop lying`);
  await submit(page, "get truth");
  assert.equal(await page.locator("#request .arrow.false").count(), 0);
});

test("an equivocating primary is replaced, its batch is carried over, and the account outlasts restarts", async () => {
  const liar = Number((await page.locator("#primary").innerText()).replace("Replica ", ""));
  await press(page, `Equivocate as replica ${liar}`);
  await see(page, "#problems", new RegExp(`Replica ${liar} .*contradictory messages, according to replicas`));
  const entry = page.locator("#journal li", { hasText: "was carried over" }).first();
  const before = await entry.innerText();
  await see(page, "#change .phases", /Proposal.*different version.*Accusation.*New view.*Carried over/);
  assert.equal(await page.locator("#change .arrow.false").count(), 1);
  assert.ok((await page.locator("#change .picture .mark.prepared").count()) >= 2);

  const restarted = [liar, (liar + 2) % 4, (liar + 3) % 4];
  for (const i of restarted) await press(page, `Stop replica ${i}`);
  await see(page, "#journal", "which is not a quorum");
  for (const i of restarted) await press(page, `Restart replica ${i}`);
  await see(page, "#journal", "A quorum votes again");
  await page.reload();
  assert.equal((await entry.innerText()).split(" See how")[0], before.split(" See how")[0]);
});

test("liars who took turns do not overwhelm the cluster, and the demo can forget them", async () => {
  await see(page, ".badge", "caught lying");
  const honest = page.locator(".replica", { hasNotText: "caught lying" }).first();
  await honest.getByRole("button", { name: /^Lie as/ }).click();
  await see(page, "#verdict", "have been caught lying");
  assert.doesNotMatch(await page.locator("#verdict").innerText(), /more than the cluster tolerates/);

  await page.getByRole("button", { name: "forget the lies" }).press("Enter");
  await see(page, "#journal", "forget the lies");
  await healthy(page);
  assert.equal(await page.evaluate(() => document.activeElement?.id), "verdict");
  await submit(page, "get truth");
  await see(page, "#outcome", "is told");
  assert.doesNotMatch(await page.locator("main").innerText(), /caught lying|To start afresh/);

  await press(page, "Lie as replica 2");
  await see(page, "#verdict", "Replica 2 has been caught lying");
});

test("a phone shows why a button had no effect", async () => {
  await page.setViewportSize({ width: 360, height: 640 });
  await press(page, "Lie as replica 0");
  await see(page, ".replica:first-child #action-error", "Tell replica 2 to stop lying first");
  const box = await page.locator("#action-error").boundingBox();
  assert.ok(box && box.y >= 0 && box.y + box.height <= 641, `the reason is at ${JSON.stringify(box)}`);
});
