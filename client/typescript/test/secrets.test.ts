import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { inspect } from "node:util";

import * as pbft from "../src/node.js";
import { PORT } from "./support/cluster.js";

const pem = generateKeyPairSync("ed25519").privateKey.export({ format: "pem", type: "pkcs8" }).toString();
const body = pem.split("\n")[1] ?? "";
const seed = Buffer.from(body, "base64").subarray(-32);
const key = await pbft.parseKey(pem);
const address = `127.0.0.1:${PORT + 99}`; // Nothing listens there.
const config = pbft.parseConfig(`cluster_id: ${"1".repeat(64)}
nodes: [{host: 127.0.0.1, port: ${PORT + 99}, key: ${key.publicKey}}]`);
const options = { config, key, clientId: "north", urls: [`http://${address}`], timeout: 100 };

function assertDiscreet(value: unknown): void {
  const shown = inspect(value, { depth: null, showHidden: true });
  for (const secret of ["hunter2", body.slice(-20), btoa(pem).slice(80, 100), seed.toString("hex")]) {
    assert.ok(!shown.includes(secret), shown);
  }
}

async function assertFailsDiscreetly(call: () => unknown): Promise<void> {
  await assert.rejects(Promise.resolve().then(call), (error) => {
    assertDiscreet(error);
    return error instanceof pbft.PbftError;
  });
}

await test("no error shows a key that is passed in the wrong place", async () => {
  const client = new pbft.Client(options);
  for (const text of [pem, JSON.stringify(pem), pem.replaceAll("\n", " "), body, btoa(pem)]) {
    for (const name of ["key", "config", "clientId", "urls"]) {
      await assertFailsDiscreetly(() => pbft.connect({ ...options, [name]: text }));
    }
    await assertFailsDiscreetly(() => pbft.loadKey(Buffer.from(text) as never));
    await assertFailsDiscreetly(() => pbft.parseConfig(text));
    await assertFailsDiscreetly(() => pbft.verifyReceipt(config, text));
    await assertFailsDiscreetly(() => client.get(`a ${text}`));
    await assertFailsDiscreetly(() => client.log({ from: text }).next());
  }
  await assertFailsDiscreetly(() => pbft.loadKey(seed.toString("hex")));
  await assertFailsDiscreetly(() => pbft.parseKey(pem.replace("MC4", "M!")));
});

await test("a missing file is still named", async () => {
  await assert.rejects(pbft.loadKey("missing.pem"), { code: "ENOENT", message: /missing.pem/ });
});

await test("a parser's error does not quote the text", async () => {
  await assertFailsDiscreetly(() => pbft.parseConfig('{"clusterId": hunter2}'));
  await assertFailsDiscreetly(() => pbft.verifyReceipt(config, '{"password": hunter2}'));
});

await test("no error or report shows the password in a URL", async () => {
  for (const password of ["hunter2", "hunter2/x", "1/hunter2", "hunter2#", "1?hunter2", "a@hunter2", "[hunter2]"]) {
    const url = `http://north:${password}@${address}`;
    const seen: unknown[] = [];
    await assertFailsDiscreetly(() => pbft.loadConfig(url));
    await assertFailsDiscreetly(() => {
      const client = new pbft.Client({ ...options, urls: [url], onFailure: (...report) => seen.push(report) });
      seen.push(client);
      return client.position();
    });
    assertDiscreet(seen);
  }
});
