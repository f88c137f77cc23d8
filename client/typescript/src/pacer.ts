// Does the work on chains of proofs in steps, so that a long or invented chain cannot stop the event loop.

import { Gate } from "./gate.js";
import type { Signal } from "./signal.js";

export const STEP_BYTES = 64 << 10;
const STEP_MILLISECONDS = 10;
/** A step may seem to take any time if the process is suspended during it. */
const LONGEST_REST = 1000;

/** Runs one step at a time, and rests for as long as it has worked. Each waiting step belongs to an attempt. */
export class Pacer {
  readonly #turn = new Gate(() => 1);
  #bytes = 0;
  #milliseconds = 0;

  /** Runs a step that reads the given number of bytes, unless the signal is aborted first. */
  run<T>(size: number, signal: Signal, step: () => T | Promise<T>): Promise<T> {
    return this.#turn.enter(signal, async () => {
      if (this.#bytes >= STEP_BYTES || this.#milliseconds >= STEP_MILLISECONDS) {
        await new Promise((resolve) => setTimeout(resolve, Math.min(this.#milliseconds, LONGEST_REST)));
        this.#bytes = 0;
        this.#milliseconds = 0;
      }
      if (signal.aborted) throw signal.reason;

      const began = performance.now();
      try {
        return await step();
      } finally {
        this.#bytes += size;
        this.#milliseconds += performance.now() - began;
      }
    });
  }
}
