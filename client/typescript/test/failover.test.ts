import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import type { AddressInfo, Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { TLSSocket } from "node:tls";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { Cluster } from "../src/cluster.js";
import { VerificationError } from "../src/errors.js";
import { Failover, HedgeBudget } from "../src/failover.js";
import { Share } from "../src/intake.js";
import { connect } from "../src/node.js";
import { Ranking } from "../src/ranking.js";
import { PinnedTransport } from "../src/tls.js";
import { type Endpoint, fetchTransport, UnexpectedKeyError } from "../src/transport.js";
import { PATIENCE, PORT } from "./support/cluster.js";
import { configOf, keyOf } from "./support/fakes.js";

type Behaviour = (response: http.ServerResponse, connection: Socket) => void;

const BEHAVIOURS: Behaviour[] = [
  (_response, connection) => connection.resetAndDestroy(),
  (response) => response.destroy(),
  (response) => response.write("{", () => response.destroy()),
  (response) => response.end('{"alive": true}'),
];

const pem = execFileSync("openssl", "req -x509 -newkey ed25519 -nodes -keyout - -subj /CN=pbft".split(" "), {
  stdio: "pipe",
});

async function serve(t: TestContext, scheme: string, behave: Behaviour): Promise<Endpoint> {
  const server = scheme === "https" ? https.createServer({ key: pem, cert: pem }) : http.createServer();
  server.keepAliveTimeout = 0; // Only the client closes idle connections.
  let latest: Socket;
  server.on("connection", (connection: Socket) => (latest = connection));
  server.on("request", (_request, response: http.ServerResponse) => behave(response, latest));

  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

await test("patience grows only while all answers are slow", () => {
  const hedges = new HedgeBudget();
  assert.equal(hedges.stretch(1000), 1000);

  const patiences = [100, 1500, 9000, 9000, 9000, 100].map((took) => {
    hedges.served(took);
    return hedges.stretch(1000);
  });
  assert.deepEqual(patiences, [1000, 1000, 1000, 3000, 4000, 1000]);
});

for (const [scheme, transport] of Object.entries({ http: fetchTransport, https: new PinnedTransport() })) {
  await test(
    `${scheme}: a refused or broken connection is replaced without a timer`,
    { timeout: PATIENCE },
    async (t) => {
      const servers = await Promise.all(BEHAVIOURS.map((behave) => serve(t, scheme, behave)));
      const endpoints = [{ url: `${scheme}://127.0.0.1:${PORT + 99}` }, ...servers];
      t.after(() => transport.close());

      // With the clock stopped, any wait would last for ever.
      t.mock.method(performance, "now", () => 1);
      t.mock.method(globalThis, "setInterval", () => undefined);
      const tried: Endpoint[] = [];
      const failover = new Failover({
        endpoints: () => endpoints,
        attempt(endpoint, signal) {
          tried.push(endpoint);
          return transport.post(endpoint, "/", "{}", signal);
        },
        refusalsNeeded: () => Infinity,
        patience: 1000,
        hedges: new HedgeBudget(),
        weakQuorum: 1,
        ranking: new Ranking(),
        warn: (message) => assert.fail(message),
      });

      assert.ok((await failover.run(t.signal)).flag("alive"));
      assert.deepEqual(tried, endpoints);
    },
  );
}

await test("forgotten connections cost only one attempt", { timeout: PATIENCE }, async (t) => {
  const known = new Set<unknown>();
  const attempt = new AbortController();
  let forgotten = false;
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const endpoint = await serve(t, "https", (response) => {
    if (forgotten && known.has(response.socket)) {
      now += 10_000;
      attempt.abort();
    } else {
      known.add(response.socket);
      response.end('{"alive": true}');
    }
  });
  const transport = new PinnedTransport();
  t.after(() => transport.close());
  const call = (signal: AbortSignal) => transport.post(endpoint, "/", "{}", signal);

  await Promise.all([call(t.signal), call(t.signal), call(t.signal)]);
  forgotten = true;
  await assert.rejects(call(attempt.signal));
  assert.ok((await call(t.signal)).flag("alive"));
});

function postTo(t: TestContext, endpoint: Endpoint, signal = t.signal) {
  const transport = new PinnedTransport();
  t.after(() => transport.close());
  return transport.post(endpoint, "/", "{}", signal);
}

await test("a server with another key is refused", { timeout: PATIENCE }, async (t) => {
  const { url } = await serve(t, "https", (response) => response.end("{}"));
  await assert.rejects(postTo(t, { url, key: keyOf("a") }), UnexpectedKeyError);

  const transport = new PinnedTransport();
  t.after(() => transport.close());
  await transport.open({ url }, t.signal);
  await assert.rejects(transport.post({ url, key: keyOf("a") }, "/", "{}", t.signal), UnexpectedKeyError);
});

await test("a call uses the connection that was opened for it", { timeout: PATIENCE }, async (t) => {
  const endpoint = await serve(t, "https", (response) => response.end("{}"));
  const transport = new PinnedTransport();
  t.after(() => transport.close());
  const { mock: open } = t.mock.method(TLSSocket.prototype, "connect");

  await transport.open(endpoint, t.signal);
  await transport.post(endpoint, "/", "{}", t.signal);
  assert.equal(open.callCount(), 1);
});

for (const clock of [performance, Date]) {
  const kind = clock === Date ? "sleep" : "freeze";
  await test(`no connection is used again after a ${kind}`, { timeout: PATIENCE }, async (t) => {
    const used = new Set<unknown>();
    const behave: Behaviour = (response) => used.add(response.end("{}").req.socket);
    const endpoints = [await serve(t, "https", behave), await serve(t, "https", behave)];
    let now = 0;
    t.mock.method(performance, "now", () => (clock === performance ? now : 0));
    t.mock.method(Date, "now", () => (clock === Date ? now : 0));
    const transport = new PinnedTransport();
    t.after(() => transport.close());

    const counts = [];
    for (now of [0, 20_000, 40_000, 80_000]) {
      for (const endpoint of endpoints) await transport.post(endpoint, "/", "{}", t.signal);
      counts.push(used.size);
    }
    assert.deepEqual(counts, [2, 2, 2, 4]);
  });
}

await test("an untrusted certificate ends a call, unless another relay is left", { timeout: PATIENCE }, async (t) => {
  const { url } = await serve(t, "https", (response) => response.end("{}"));
  const read = async (urls: string[], signal = t.signal) => {
    const client = await connect({ config: configOf("abcd"), urls, timeout: Infinity });
    return client.read("op", { signal });
  };
  await assert.rejects(read([url]), { retryable: false, message: /NODE_EXTRA_CA_CERTS.*: self.signed certificate/ });

  const caller = new AbortController();
  let attempts = 0;
  const other = await serve(t, "http", (response) => (++attempts < 3 ? response.destroy() : caller.abort()));
  await assert.rejects(read([url, other.url], caller.signal), { retryable: true, message: /fetch failed: \w/ });
});

await test("a client that is dropped is collected, with its connections", { timeout: PATIENCE }, async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const connections = new Set<Socket>();
  const { url } = await serve(t, "https", (response) => connections.add(response.end("{}").req.socket));
  const replicas = [{ key: keyOf("a"), host: "127.0.0.1", port: Number(new URL(url).port), votes: true }];
  const config = { ...configOf("a"), replicas };

  const use = async () => {
    const caller = new AbortController();
    const client = await connect({ config });
    const call = assert.rejects(client.read("op", { signal: caller.signal }));
    while (connections.size === 0) await setImmediate();
    caller.abort();
    await call;
    return new WeakRef(new Cluster({ config }, "", new PinnedTransport()));
  };
  const cluster = await use();
  while (cluster.deref() || [...connections].some(({ destroyed }) => !destroyed)) {
    await setTimeout(50, undefined, { signal: t.signal });
    collect();
  }
});

await test("a replica cannot send a response in tiny chunks", { timeout: PATIENCE }, async (t) => {
  const endpoint = await serve(t, "https", (response) => {
    for (let i = 0; i < 2000; i++) response.write(" ");
    response.end("{}");
  });
  await assert.rejects(postTo(t, endpoint), VerificationError);
});

await test("a replica cannot send interim responses", { timeout: PATIENCE }, async (t) => {
  const endpoint = await serve(t, "https", (response) => {
    response.writeProcessing();
    response.end("{}");
  });
  await assert.rejects(postTo(t, endpoint));
});

await test("a large response that is abandoned does not linger", { timeout: PATIENCE }, async (t) => {
  const { mock: receive } = t.mock.method(Share.prototype, "receive");
  const endpoint = await serve(t, "https", (response) => response.write(Buffer.alloc(1 << 20)));
  const attempt = new AbortController();
  const abandoned = assert.rejects(postTo(t, endpoint, attempt.signal));
  while (!(receive.calls[0]?.this as Share | undefined)?.large) await setImmediate();

  const { mock: timers } = t.mock.method(globalThis, "setTimeout");
  attempt.abort();
  assert.equal(timers.calls[0]?.arguments[1], 0);
  await abandoned;
  await assert.rejects(async () => receive.calls[0]?.result);
});
