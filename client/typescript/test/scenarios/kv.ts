import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";

import type { Step } from "../../src/index.js";
import { PORT } from "../support/cluster.js";
import { forge } from "../support/forge.js";
import { SINGLY, unique } from "../support/programs.js";
import { Relay } from "../support/relay.js";
import type { Scenarios } from "../support/scenario.js";

const LONG = "x".repeat(100_000);

export const kv: Scenarios = {
  async "every value comes back as it was stored"(open) {
    const program = await open();
    for (const key of [unique(), `${unique()} "two"\nwords`]) {
      for (const value of ["", " grün \n", "\0", "NOT_FOUND", "ERROR no", "MISMATCH x", "\ufeffa", LONG]) {
        await program.put([key, value]);
        assert.equal(await program.get(key), value);
        if (!key.includes(" ")) assert.equal((await program.read(`get ${key}`)).text, value);
      }
      assert.deepEqual([await program.delete(key), await program.delete(key)], [true, false]);
      assert.ifError(await program.get(key));
    }
  },

  async "a key that is not UTF-8 can be listed and then used"(open) {
    const [program, prefix] = [await open(), `${unique()}/`];
    for (const key of [`${prefix}ü\udcff\ufffd💀\udcc3`, `${prefix}💀 \udcff`]) {
      await program.put([key, "x"]);
      assert.deepEqual(await program.list(prefix), [key]);
      assert.deepEqual(await program.list(key), [key]);
      assert.equal(await program.delete(key), true);
    }
  },

  async "cas stores a value only if the key is as expected"(open) {
    const [program, key] = [await open(), unique()];
    const document = `{"text": "${LONG}"}`;
    assert.equal(await program.cas([key, "", "x"]), false);

    const created = await Promise.all([1, 2, 3].map(() => program.cas([key, undefined, ""])));
    assert.equal(created.filter(Boolean).length, 1);

    assert.equal(await program.cas([key, "", document]), true);
    assert.equal(await program.cas([key, '{"text":', "x"]), false);
    assert.equal(await program.cas([key, document, "Bob Ray"]), true);
    assert.equal(await program.get(key), "Bob Ray");
    await program.delete(key);
  },

  async "an atomic operation takes effect as a whole, once, or not at all"(open) {
    const [program, from, to] = [await open(), unique(), unique()];
    const transfer = [
      { op: "add", key: to, amount: 2 },
      { op: "add", key: from, amount: -2, min: 0 },
    ] as const;
    for (const message of [/its min$/, /use a new key/]) {
      const refused = program.atomic([...transfer], { idempotencyKey: to });
      await assert.rejects(refused, { name: "ConditionError", step: 1, key: from, message });
    }

    const conditions = [{ key: to, exists: false }];
    const deposit = () =>
      program.atomic([{ op: "add", key: from, amount: "9007199254740997" }, ...transfer], {
        conditions,
        idempotencyKey: from,
      });
    for (const { values } of [await deposit(), await deposit()]) {
      assert.deepEqual(values, ["9007199254740997", "2", "9007199254740995"]);
    }
    await assert.rejects(program.atomic([...transfer], { conditions }), {
      name: "ConditionError",
      condition: 0,
      key: to,
    });

    const read = await program.atomic([to, `${to}/none`].map((key) => ({ op: "get", key })));
    assert.deepEqual(read.values, ["2", null]);
    await assert.rejects(program.atomic([{ op: "delete", key: "web/a" }]), { message: /steps\[0]: permission denied/ });
    await program.atomic([from, to].map((key) => ({ op: "delete", key })));
  },

  async "a key expires, and an operation has the bytes that POST /request gives it"(open) {
    const [program, key] = [await open(), unique()];
    const { op } = await program.atomic([{ op: "put", key, value: 'é"\n', ttlSeconds: 3600.1 }], {
      conditions: [{ key, exists: false }],
    });
    const put = `{"key":"${key}","op":"put","ttl_seconds":3600.1,"value":"é\\"\\n"}`;
    assert.equal(op, `{"conditions":[{"exists":false,"key":"${key}"}],"op":"atomic","steps":[${put}]}`);
    assert.equal(await program.get(key), 'é"\n');

    await program.put([key, "x"], { ttlSeconds: 0.000001 });
    await program.atomic([{ op: "delete", key }], { conditions: [{ key, exists: false }] });
  },

  async "a bad step is named, and sends nothing"(open) {
    const [program, key] = [await open(), unique()];
    for (const step of [
      { op: "add", key, amount: 1, minimum: 0 },
      { op: "add", key, amount: 0.5 },
      { op: "add", key, amount: "9223372036854775808" },
      { op: "add", key, amount: 1, min: null },
      { op: "put", key, value: "x", ttlSeconds: 0 },
      { op: "put", key, value: 5 },
      { op: "list", key },
    ]) {
      const steps = [{ op: "put", key, value: "x" }, step];
      await assert.rejects(program.atomic(steps as never), { name: "ConfigError", message: /^steps\[1]: / });
    }
    assert.ifError(await program.get(key));
  },

  async "mistakes are named, and send nothing"(open, cluster) {
    const [program, config] = [await open(SINGLY), cluster.path("pbft.yaml")];
    for (const pair of [
      ["a\ud800", ""],
      ["a", "\ud800"],
      ["a", 5],
    ]) {
      await assert.rejects(program.put(pair as never), { name: "ConfigError" });
    }
    for (const request of ["{}", {}]) await assert.rejects(program.send(request as never), { name: "ConfigError" });
    await assert.rejects(program.verify((await program.read("get a")).proof, { config }), /use verify_?answer/i);
    const { proof } = await program.submit("get a");
    await assert.rejects(program.verify(proof.replace("north", "south"), { config }), /sealed or restored/);
    const over = { timeout: 0, signal: AbortSignal.abort() };
    await assert.rejects(program.submit("get a", over), { name: "UnavailableError" });
  },

  async "a write that the application refuses is an error"(open) {
    const program = await open();
    await assert.rejects(program.put(["web/a", "x"]), { name: "ApplicationError" });
    await assert.rejects(program.put(["web/a b", "x"]), { name: "ApplicationError", message: /permission denied/ });
    await assert.rejects(program.cas(["web/a", undefined, "x"]), { name: "ApplicationError" });
    await assert.rejects(program.delete("web/a"), { name: "ApplicationError" });
    await assert.rejects(program.submit("put web/a x"), { name: "ApplicationError" });
    assert.match((await program.submit("put web/a x", { check: false })).text ?? "", /^ERROR /);
    await assert.rejects(program.submit(`cas ${unique()} a b`), { name: "ApplicationError", message: /NOT_FOUND/ });
  },

  async "an operation that the application etcd ignores is an error, even without check"(open, cluster, t) {
    const config = cluster.path("etcd.yaml");
    const file = await readFile(cluster.path("pbft.yaml"), "utf8");
    await writeFile(config, file.replace("state_machine: kv", "state_machine: etcd"));
    const relay = await Relay.start(t);
    const program = await open({ config, urls: [relay.url] });

    await assert.rejects(program.submit("put colour red"), { name: "ConfigError", message: /a client for etcd/ });
    assert.ok(relay.calls.every((call) => call.subject));

    const malformed = Uint8Array.of(1, 0, 65, 1, 0);
    relay.otherwise = forge(cluster, [0, 1, 2], malformed);
    await assert.rejects(program.read("get colour"), { name: "ApplicationError", message: /a client for etcd/ });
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

  async "a relay gets the password in its URL, and a wrong one is refused at once"(open, _cluster, t) {
    const relay = await Relay.start(t);
    relay.credentials = "north:grün/@:100%";
    const via = (password: string) => open({ urls: [relay.url.replace("//", `//north:${password}@`)] });

    await (await via("gr%C3%BCn%2F@:100%")).submit("get a");
    const refused = { name: "RefusedError", code: "UNAUTHENTICATED", message: /^(?!.*hunter2).*password/ };
    await assert.rejects((await via("hunter2")).submit("get a"), refused);
  },

  async "a list has the keys of all pages"(open) {
    const program = await open();
    const keys = Array.from({ length: process.env.QUICK ? 3 : 1001 }, (_, i) => `north/list/${1000 + i}`);
    const missing = keys.slice((await program.list("north/list/")).length); // Both languages use the same keys.
    while (missing.length > 0) await Promise.all(missing.splice(0, 32).map((key) => program.put([key, ""])));
    assert.deepEqual(await program.list("north/list/"), keys);
    assert.deepEqual(await program.list(""), keys);
    assert.deepEqual(await program.list("none/"), []);

    // In a full run, this key ends the first page.
    const spaced = "north/list/1998 b";
    await program.put([spaced, ""]);
    assert.deepEqual(await program.list("north/list/"), [...keys, spaced].sort());
    await program.delete(spaced);
  },

  async "a list of several pages has a key that keeps moving once, even for a client that may only read"(
    open,
    cluster,
  ) {
    const [program, prefix] = [await open(), `${unique()}/`];
    const name = prefix.replaceAll("/", "-") + "reader";
    await cluster.pbft("grant", name, await cluster.pbft("key", `${name}.pem`), "--rights", "query");
    const reader = await open({ key: cluster.path(`${name}.pem`), clientId: name });

    const still = Array.from({ length: 1100 }, (_, i) => `${prefix}m${1000 + i}`);
    const inHundreds = async (step: (key: string) => Step) => {
      for (let i = 0; i < still.length; i += 100) await program.atomic(still.slice(i, i + 100).map(step));
    };
    await inHundreds((key) => ({ op: "put", key, value: "" }));
    let [from, to] = [`${prefix}a`, `${prefix}z`];
    await program.put([from, ""]);

    const listed = new AbortController();
    const move = async () => {
      for (; !listed.signal.aborted; [from, to] = [to, from]) {
        await program.atomic([
          { op: "delete", key: from },
          { op: "put", key: to, value: "" },
        ]);
      }
    };
    const list = async () => {
      for (let i = 0; i < 10; i++) {
        const keys = await reader.list(prefix);
        assert.deepEqual(keys, keys[0] === `${prefix}a` ? [`${prefix}a`, ...still] : [...still, `${prefix}z`]);
      }
    };
    await Promise.all([move(), list().finally(() => listed.abort())]);

    await program.delete(from);
    await inHundreds((key) => ({ op: "delete", key }));
  },
};
