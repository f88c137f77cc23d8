import assert from "node:assert/strict";
import { test } from "node:test";

import { toBytes } from "../src/encoding.js";
import type { Answer } from "../src/index.js";
import { checkResult, jsonResult } from "../src/kv.js";

await test("a failed get of a program is not a stored value", () => {
  const answer = { op: new TextEncoder().encode("get x"), text: "ERROR no such name" } as unknown as Answer;
  const checkAs = (application: string) => () => {
    checkResult(application, answer, true);
  };

  assert.doesNotThrow(checkAs("kv"));
  assert.throws(checkAs("program"), { name: "ApplicationError" });
});

await test("old rules are named as the cause, whichever field they lack", () => {
  const lacksJson = "ERROR unknown command: put K V, get K, delete K, cas K OLD NEW";
  const cases = [
    ['{"op":"get","key":"a b"}', lacksJson, "ConfigError"],
    ['{"op":"atomic"}', lacksJson, "ApplicationError"],
    ['{"amount":1}', 'ERROR field "amount": no operation has it', "ApplicationError"],
    ['{"op":"atomic"}', 'ERROR steps[1]: add has no field "future"', "ApplicationError"],
  ] as const;
  for (const [op, text, name] of cases) {
    assert.throws(() => jsonResult({ op: toBytes(op), text } as Answer), { name, message: /rules_version/ });
  }
});

await test("the caller's own operation may have a misspelt field", () => {
  const answer = { text: 'ERROR field "vaule": no operation has it' } as Answer;
  assert.throws(() => checkResult("kv", answer, true), /vaule.*mistake.*rules_version/);
});
