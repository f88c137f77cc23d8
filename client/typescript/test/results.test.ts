import assert from "node:assert/strict";
import { test } from "node:test";

import type { Answer } from "../src/index.js";
import { checkResult } from "../src/kv.js";

await test("a failed get of a program is not a stored value", () => {
  const answer = { op: new TextEncoder().encode("get x"), text: "ERROR no such name" } as unknown as Answer;
  const checkAs = (application: string) => () => {
    checkResult(application, answer, true);
  };

  assert.doesNotThrow(checkAs("kv"));
  assert.throws(checkAs("program"), { name: "ApplicationError" });
});
