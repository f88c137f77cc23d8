// Tests that rewording a message cannot change a decision.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

import { toBytes } from "../src/encoding.js";
import * as phrases from "../src/phrases.js";
import { KeysFullError, parseResponse } from "../src/transport.js";

const SEARCHES = [
  /["'`/^]ERROR /,
  /(\.message|describe\(\w+\))(\??\.(includes|startsWith|endsWith|indexOf|match|search|replace|split)| [!=]== )/,
  /(\.(test|exec)\(| [!=]== )([\w.]*\.message\b|describe\()/,
  /(\.(includes|startsWith|endsWith|indexOf)\(| [!=]== )["'`][^"'`]*[a-z] [a-z]/, // A literal has several words.
];
const searches = (line: string) => SEARCHES.some((pattern) => pattern.test(line));

await test("the phrases are those that released replicas send", () => {
  const expected = {
    ERROR: "ERROR",
    READ_MARK: "ERROR pbft read: ",
    READ_WRITES: "ERROR pbft read: the operation would write",
    READ_AGAIN: "ERROR pbft read: the batch is full",
    READ_UNSUPPORTED: "ERROR pbft read: the application does not tell reads from writes",
    FAILED_READ: "ERROR the application failed to answer this read",
    UNMET: /^(?:{"status":")?(MISMATCH|NOT_FOUND|BELOW_MIN)/,
    KV_AGAIN: "ERROR the values of this batch have 16777216 bytes already: ask again, under a new number",
    LIST_NEEDS_JSON: "ERROR a key in this list contains a space",
    REFUSED_STEP: /^ERROR steps\[(\d+)]: (.*)/s,
    LACKS_JSON: /^ERROR (the command needs a key: put|unknown command: put|the key has )/,
    LACKS_FIELD: /^ERROR (\w+\[\d+]: )?(field "\w+": no (operation|step)|\w+ has no field ")/,
    KEYS_FULL: "IDEMPOTENCY_KEYS_FULL",
    UNTRUSTED: /(^|_)CERT(_|$)|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^INVALID_(CA|PURPOSE)$/,
  };
  assert.deepEqual({ ...phrases }, expected);
});

await test("no other module searches a message", () => {
  const samples = [
    "const FULL = /^ERROR no room/;",
    "if (error.message === ADVICE)",
    "refusal.message.includes(FULL)",
    "FULL.test(describe(error))",
    'text.endsWith("ask again")',
  ];
  for (const sample of samples) assert.ok(searches(sample), sample);

  for (const file of readdirSync("src").filter((name) => name !== "phrases.ts")) {
    const found = readFileSync(`src/${file}`, "utf8").split("\n").filter(searches);
    assert.deepEqual(found, [], `${file} must use a typed error, or a phrase in phrases.ts`);
  }
});

await test("a lack of room for keys is known by its reason", () => {
  const refusal = (fields: object) => () =>
    parseResponse(429, toBytes(JSON.stringify({ code: "RESOURCE_EXHAUSTED", ...fields })));

  assert.throws(refusal({ message: "any words", details: [{}, { reason: "IDEMPOTENCY_KEYS_FULL" }] }), KeysFullError);
  assert.throws(refusal({ message: "a relay says: IDEMPOTENCY_KEYS_FULL" }), KeysFullError);
  assert.throws(
    refusal({ message: "there is no room for keys", details: [{ reason: "OTHER" }] }),
    (error) => !(error instanceof KeysFullError),
  );
});
