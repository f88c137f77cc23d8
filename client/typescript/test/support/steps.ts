// Drives a client step by step, on a clock that only the test advances.

import type { TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

import { ALL, type Call, FakeCluster, type Respond } from "./fakes.js";

/** Lets the event loop turn more often than any call in memory needs. */
async function settle(): Promise<void> {
  for (let i = 0; i < 100; i++) await setImmediate();
}

/** A cluster in memory that holds back its responses about one subject, if the test wants that. */
export class SteppedCluster extends FakeCluster {
  /** The calls about the subject, in order. */
  readonly seen: Call[] = [];
  holding = false;
  readonly #held: (() => void)[] = [];

  constructor(
    t: TestContext,
    subject: string,
    public respond: Respond,
  ) {
    super(t);
    t.mock.timers.enable({ apis: ["setTimeout", "setInterval"] });
    this.stamina = 1000;
    this.lie(subject, (call) => this.#serve(call), ALL);
  }

  /** Lets some milliseconds pass, and everything happen that can. */
  async pass(milliseconds = 0): Promise<void> {
    await settle();
    this.now += milliseconds;
    this.t.mock.timers.tick(milliseconds);
    await settle();
  }

  /** Sends the responses that have been held back, and holds back no more. */
  release(): void {
    this.holding = false;
    for (const send of this.#held.splice(0)) send();
  }

  async #serve(call: Call): Promise<object> {
    this.seen.push(call);
    const response = this.respond(call);
    if (this.holding) await new Promise<void>((resolve) => this.#held.push(resolve));
    return response;
  }
}

/** Records how a call has ended, so that a test can look at it without waiting for it. */
export function watch<T>(call: Promise<T>): { ended: boolean; value?: T; error?: Error } {
  const state = { ended: false };
  call.then(
    (value) => Object.assign(state, { ended: true, value }),
    (error: unknown) => Object.assign(state, { ended: true, error }),
  );
  return state;
}

export const range = (length: number) => Array.from({ length }, (_, i) => `${i}`);
