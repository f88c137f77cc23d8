// Tests against the published vectors, which the Go client and the Python library pass too.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Subject, SUBJECTS } from "../src/answer.js";
import { Cluster } from "../src/cluster.js";
import { fromBase64, fromHex, toBase64, toBytes, toHex, toText } from "../src/encoding.js";
import { parseConfig, parseKey, VerificationError } from "../src/index.js";
import { signToken } from "../src/key.js";
import { Message } from "../src/message.js";
import { signRequest } from "../src/request.js";

function verify(vector: Message): Promise<unknown> {
  const transport = { post: () => assert.fail("a vector needs no further call"), close: () => undefined };
  const cluster = new Cluster(
    { config: parseConfig(vector.string("config")), urls: [""] },
    vector.string("caller"),
    transport,
  );
  const request = vector.message("request");
  const [subject, op, number] = [request.choice("subject", SUBJECTS), request.bytes("op"), request.uint("number")];
  const response = vector.message("response");
  const { signal } = new AbortController();
  return subject === Subject.RECEIPT
    ? cluster.receiptIn(response, { client: toText(op), number }, signal)
    : cluster.answerIn(response, { subject, op, number, nonce: request.bytes("nonce") }, "answer", signal, Date.now());
}

await test("only valid answers are accepted", async () => {
  const vectors = new Message(JSON.parse(readFileSync("../../docs/answers.json", "utf8"))).messages("cases");
  assert.equal(new Set(vectors.map((vector) => vector.flag("valid"))).size, 2);
  for (const vector of vectors) {
    if (vector.flag("valid")) await assert.doesNotReject(verify(vector), vector.string("name"));
    else await assert.rejects(verify(vector), VerificationError, vector.string("name"));
  }
});

await test("signatures are those of the manual", async () => {
  const manual = readFileSync("../../docs/reference/signing.md", "utf8").replace(/\s/g, "");
  const value = (name: string) => manual.split(`${name}:`)[1]?.slice(0, 64) ?? "";
  const pkcs8 = toBase64(fromHex(`302e020100300506032b657004220420${value("seed")}`));
  const key = await parseKey(`-----BEGIN PRIVATE KEY-----\n${pkcs8}\n-----END PRIVATE KEY-----`);
  const cluster = fromHex(value("clusterid"));
  const request = await signRequest(
    key,
    cluster,
    { client: "alice", number: 7, session: 0 },
    toBytes("put colour green"),
  );
  assert.ok(manual.includes(`signature:${toHex(fromBase64(request.signature))}\``));
  assert.ok(manual.includes(`token:${await signToken(key, cluster, fromHex(value("replicakey")), 1800000000)}\``));
});
