import assert from "node:assert/strict";

import { PORT } from "../support/cluster.js";
import { unique } from "../support/programs.js";
import type { Scenarios } from "../support/scenario.js";

export const kv: Scenarios = {
  async "every value comes back as it was stored"(open) {
    const [program, key] = [await open(), unique()];
    for (const value of ["", " grün \n", "NOT_FOUND", "ERROR no", "MISMATCH x", "x".repeat(100_000)]) {
      await program.put([key, value]);
      assert.equal(await program.get(key), value);
    }
    assert.deepEqual([await program.delete(key), await program.delete(key)], [true, false]);
    assert.ifError(await program.get(key));
    await assert.rejects(program.put(["two words", "x"]), { name: "ConfigError" });
  },

  async "a write that the application refuses is an error"(open) {
    const program = await open();
    await assert.rejects(program.put(["web/a", "x"]), { name: "ApplicationError" });
    await assert.rejects(program.delete("web/a"), { name: "ApplicationError" });
    await assert.rejects(program.submit("put web/a x", { check: true }), { name: "ApplicationError" });
    assert.match((await program.submit("put web/a x")).text ?? "", /^ERROR /);
  },

  async "a request that a quorum refuses is not worth sending again"(open) {
    const [program, name] = [await open(), "UnknownOutcomeError"];
    for (const size of [2 << 20, 5 << 20]) {
      await assert.rejects(program.put([unique(), "x".repeat(size)]), { name, retryable: false });
    }
    const [request, unreachable] = [
      await program.sign("get a"),
      await open({ urls: [`http://127.0.0.1:${PORT + 99}`] }),
    ];
    await assert.rejects(unreachable.send(request, { timeout: 100 }), { name, retryable: true });
  },

  async "a list has the keys of all pages"(open) {
    const program = await open();
    const keys = Array.from({ length: process.env.QUICK ? 3 : 1001 }, (_, i) => `north/list/${1000 + i}`);
    const missing = keys.slice((await program.list("north/list/")).length); // Both languages use the same keys.
    while (missing.length > 0) await Promise.all(missing.splice(0, 32).map((key) => program.put([key, ""])));
    assert.deepEqual(await program.list("north/list/"), keys);
    assert.deepEqual(await program.list(""), keys);
    assert.deepEqual(await program.list("none/"), []);
  },
};
