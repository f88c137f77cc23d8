import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { ALL, endpoint, honest, type Respond } from "./support/fakes.js";
import { SteppedCluster, watch } from "./support/steps.js";

const NEAR = 2;
const never = () => new Promise<never>(() => undefined);

/** One replica is near. The handshakes with the others end only when the test says so. */
class Sites extends SteppedCluster {
  handshakes = 0;
  reachDistant = (): void => undefined;

  constructor(t: TestContext) {
    super(t, "READ", honest);
    this.rank();
    const distant = new Promise<void>((resolve) => (this.reachDistant = resolve));
    this.transport.open = async ({ url }) => {
      this.handshakes++;
      if (url !== endpoint(NEAR).url) await distant;
    };
  }

  /** Says for each read so far whether it has gone to the near replica. */
  get wereNear(): boolean[] {
    return this.asked("READ").map((index) => index === NEAR);
  }

  taking(milliseconds: number): Respond {
    return (call) => {
      this.now += milliseconds;
      return honest(call);
    };
  }
}

await test("the first call goes to the replica whose handshake ends first", async (t) => {
  const sites = new Sites(t);
  sites.lie("NUMBERS", never, ALL);
  for (let i = 0; i < 10; i++) await sites.client().read("op");
  assert.deepEqual([sites.wereNear, sites.handshakes], [Array(10).fill(true), 10 * 5]);
});

await test("a near replica that holds its probe loses its turn", async (t) => {
  const sites = new Sites(t);
  sites.lie("NUMBERS", sites.taking(50), ALL);
  sites.lie("NUMBERS", never, [NEAR]);
  const client = sites.client();
  await client.read("op");

  sites.reachDistant();
  await sites.pass();
  await client.read("op");
  assert.deepEqual(sites.wereNear, [true, false]);
});

await test("a near replica that dawdles over calls loses its turn", async (t) => {
  const sites = new Sites(t);
  for (const subject of ["NUMBERS", "READ"]) sites.lie(subject, sites.taking(50), ALL);
  sites.lie("NUMBERS", honest, [NEAR]);
  sites.lie("READ", sites.taking(900), [NEAR]);

  const client = sites.client();
  await client.position();
  await sites.pass();
  sites.reachDistant();
  await sites.pass();

  for (let i = 0; i < 6; i++) await client.read("op");
  assert.deepEqual(sites.wereNear, [true, true, true, false, false, false]);
});

await test("a call goes on if no handshake succeeds", async (t) => {
  const sites = new Sites(t);
  sites.transport.open = () => Promise.reject(new Error("refused"));
  const refused = watch(sites.client().read("op"));
  await sites.pass();

  sites.transport.open = never;
  const silent = watch(sites.client().read("op"));
  assert.ok(refused.value);
  await sites.pass(2000);
  assert.ok(silent.value);
});

await test("a call that runs out of time before any handshake has ended says so", async (t) => {
  const sites = new Sites(t);
  sites.transport.open = never;
  const client = sites.client({ timeout: 500 });
  const calls = [watch(client.read("op")), watch(client.get("k"))];
  await sites.pass(500);
  for (const { error } of calls) assert.match(String(error), /500 ms; no replica has accepted a connection/);
});
