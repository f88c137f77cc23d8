import assert from "node:assert/strict";
import { test } from "node:test";

import type { Answer } from "../src/index.js";
import { checkResult, getValue } from "../src/kv.js";

await test("a failed get of a program is not a stored value", () => {
  const answer = { op: new TextEncoder().encode("get x"), text: "ERROR no such name" } as unknown as Answer;
  const checkAs = (application: string) => () => {
    checkResult(application, answer, true);
  };

  assert.doesNotThrow(checkAs("kv"));
  assert.throws(checkAs("program"), { name: "ApplicationError" });
});

await test("a cluster without the JSON form is named as the cause", async () => {
  const text = "ERROR unknown command: put K V, get K, delete K, cas K OLD NEW";
  const read = (op: Uint8Array) => Promise.resolve({ op, text } as unknown as Answer);
  await assert.rejects(getValue(read, new TextEncoder().encode("a b")), {
    name: "ConfigError",
    message: /rules_version 6/,
  });
});
