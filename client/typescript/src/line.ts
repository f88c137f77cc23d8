// What the calls of one client that want or hold one lock have in common.

import { Gate } from "./gate.js";
import { pause } from "./signal.js";

// These times are in milliseconds.

/** How long a client may keep taking one lock before it makes way for other clients. */
const LONGEST_RUN = 5000;
/** How long it then leaves the lock free. Every other client's waiter reads within that time. */
const MAKE_WAY_FOR = 1000;
/** How long an answer that shows a holder counts as the reason why a wait has failed. */
const LATELY = 3000;
/** After this long without an answer, a waiter warns that it could not take the lock over. */
export const SILENCE = 10_000;
const LONGEST_READ = 25_000;

export class Line {
  /** Admits one waiter at a time, in order. The reads of many would delay the holder's own writes. */
  readonly front = new Gate(() => 1);
  /** What the holder calls itself, if that is known. */
  label: string | undefined;
  readonly #forget: () => void;
  #users = 0;
  #freed = new AbortController();
  /** When an answer last showed a holder. */
  #seen = -Infinity;
  /** Whether a waiter has reported an outage since then. */
  #warned = false;
  /** When the client took the lock after it had left it alone for a while. */
  #began = 0;
  #released = -Infinity;

  private constructor(forget: () => void) {
    this.#forget = forget;
  }

  /** Runs work with the line that has an id. A line is forgotten once nothing uses it. */
  static async use<T>(lines: Map<string, Line>, id: string, work: (line: Line) => Promise<T>): Promise<T> {
    const line = lines.get(id) ?? new Line(() => lines.delete(id));
    lines.set(id, line);
    line.#users++;
    try {
      return await work(line);
    } finally {
      line.#leave();
    }
  }

  #leave(): void {
    if (--this.#users === 0) this.#forget();
  }

  noteHolder(label: string | undefined): void {
    this.label = label;
    this.#seen = performance.now();
    this.#warned = false;
  }

  /** A read must end for its error to be reported. Later ones get the time to find that pbft.yaml is outdated. */
  get readTimeout(): number {
    return this.#warned ? LONGEST_READ : SILENCE;
  }

  /** Reports whether a waiter should warn of an outage. This is true only once for each. */
  outageIsNews(waitingSince: number): boolean {
    if (this.#warned || performance.now() - Math.max(this.#seen, waitingSince) < SILENCE) return false;
    this.#warned = true;
    return true;
  }

  heldLately(): boolean {
    return performance.now() - this.#seen < LATELY;
  }

  noteTaken(label: string): void {
    this.noteHolder(label);
    if (this.#seen - this.#released >= MAKE_WAY_FOR) this.#began = this.#seen;
  }

  /** Runs a function that frees the lock, and then wakes the first waiter. */
  async release<T>(free: () => Promise<T>): Promise<T> {
    this.#released = performance.now(); // A waiter may find the lock free before the answer arrives.
    const outcome = await free();
    this.#released = performance.now();
    this.#freed.abort();

    // The client's next call may continue the run, but that is no reason to keep Node.js from exiting.
    this.#users++;
    const timer: unknown = setTimeout(() => this.#leave(), MAKE_WAY_FOR);
    (timer as { unref?: () => void }).unref?.();
    return outcome;
  }

  /**
   * Leaves the lock free for a while if the client has had it for long, using at most half of a call's time. Other
   * clients' waiters write nothing, so the client cannot know whether there are any.
   */
  async makeWay(deadline: number, signal: AbortSignal): Promise<void> {
    const now = performance.now();
    const rest = this.#released + MAKE_WAY_FOR - now;
    if (rest <= 0 || this.#released - this.#began < LONGEST_RUN) return;

    await pause(Math.min(rest, (deadline - now) / 2), signal);
    if (!signal.aborted) this.#began = performance.now();
  }

  /** Waits for some time, or until the client releases the lock. */
  async pause(time: number, signal: AbortSignal): Promise<void> {
    await pause(time, signal, this.#freed.signal);
    this.#freed = new AbortController();
  }
}
