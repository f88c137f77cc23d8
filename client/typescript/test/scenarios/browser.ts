import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { basename, delimiter, join } from "node:path";
import type { TestContext } from "node:test";

import { chromium } from "playwright-core";

import { APP, PATIENCE, PORT, PROXY, type TestCluster } from "../support/cluster.js";
import { opener } from "../support/programs.js";
import { LIES, Relay } from "../support/relay.js";

/** Serves page.html, the installed package and the cluster's files, and returns the page's URL. */
async function serveSite(t: TestContext, cluster: TestCluster): Promise<string> {
  const directories = ["test/scenarios", join(APP, "node_modules/pbft-client/dist"), cluster.path(".")];
  const server = createServer((request, response) => {
    const name = basename(request.url?.split("?")[0] ?? "");
    const file = directories.map((directory) => join(directory, name)).find(existsSync);
    response.writeHead(file ? 200 : 404, { "Content-Type": name.endsWith(".js") ? "text/javascript" : "text/html" });
    response.end(file && readFileSync(file));
  });
  await once(server.listen(PORT + 51, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${PORT + 51}/page.html`;
}

async function newPage(t: TestContext) {
  const candidates = (process.env.PATH ?? "").split(delimiter).map((directory) => join(directory, "chromium"));
  const executablePath = process.env.CHROMIUM ?? candidates.find(existsSync);
  assert.ok(executablePath, "Chromium is not on the PATH; install it, or set CHROMIUM to its path");
  // The resolver rule keeps the browser's own traffic on this machine.
  const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  const browser = await chromium.launch({ executablePath, args, timeout: PATIENCE });
  t.after(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(PATIENCE);
  return page;
}

export async function browser(t: TestContext, cluster: TestCluster): Promise<void> {
  const [site, page, relay] = [await serveSite(t, cluster), await newPage(t), await Relay.start(t)];
  const writer = await opener(t, cluster, "node")({ key: cluster.path("web.pem"), clientId: "web/writer" });
  await writer.submit("open web/shop");
  let total = 0;

  /** Presses a button, and returns what the page shows in response. */
  const press = async (button: string) => {
    const shown = await page.locator("li").count();
    await page.locator(`.ready #${button}`).click();
    return page.locator("li").nth(shown).textContent();
  };

  await page.goto(`${site}?relay=${relay.url}`);
  assert.equal(await press("read"), "0, of which 0 reserved");
  for (const [name, lie] of Object.entries(LIES)) {
    await writer.submit("deposit web/shop 1"); // Every earlier answer is now stale.
    relay.lies.push(lie, lie);
    assert.equal(await press("read"), `${++total}, of which 0 reserved`, name);
    assert.equal(relay.lies.length, 0, `${name} was accepted`);
  }

  await page.goto(`${site}?relay=${PROXY}&keyFile=web.pem`);
  assert.equal(await press("deposit"), "OK");
  assert.equal(await press("read"), `${total + 1}, of which 0 reserved`);
}
