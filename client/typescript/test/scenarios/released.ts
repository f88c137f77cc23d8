// Sends the requests that the libraries of the releases have stored. The README beside them says how they were made.

import assert from "node:assert/strict";
import { createPrivateKey } from "node:crypto";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { loadKey, type SignedRequest } from "../../src/node.js";
import type { TestCluster } from "../support/cluster.js";
import { LANGUAGES, opener } from "../support/programs.js";

const SAMPLES = "../../tools/libraries/released";
const PKCS8_HEADER = "302e020100300506032b657004220420";

/** Grants the key that has signed the samples, and returns its file. */
async function grantSigner(cluster: TestCluster): Promise<string> {
  const file = cluster.path("stored.pem");
  const key = Buffer.from(PKCS8_HEADER + "05".repeat(32), "hex");
  const secret = createPrivateKey({ key, format: "der", type: "pkcs8" });
  await writeFile(file, secret.export({ format: "pem", type: "pkcs8" }));

  await cluster.pbft("grant", "stored", (await loadKey(file)).publicKey, "--ids", "100");
  await cluster.pbft("space", "set", "stored/", "--write", "stored", "--quota", "1MiB");
  return file;
}

async function readSamples(): Promise<SignedRequest[]> {
  const files = (await readdir(SAMPLES, { recursive: true })).filter((name) => name.endsWith(".jsonl"));
  const texts = await Promise.all(files.map((name) => readFile(join(SAMPLES, name), "utf8")));
  return texts.flatMap((text) => text.trim().split("\n")).map((line) => JSON.parse(line) as SignedRequest);
}

export async function released(t: TestContext, cluster: TestCluster): Promise<void> {
  const options = { key: await grantSigner(cluster), clientId: "stored" };
  const programs = await Promise.all(LANGUAGES.map((language) => opener(t, cluster, language)(options)));
  const requests = await readSamples();
  assert.ok(requests.length > 0, "there are no samples");

  for (const request of requests) {
    const [first, second] = programs.reverse(); // The languages take turns to be the first.
    assert.ok(first && second);

    const receipt = await first.send(request, { check: true });
    assert.equal(await first.get(request.client), "grün");
    assert.equal((await second.send(request)).batch, receipt.batch);
  }
}
