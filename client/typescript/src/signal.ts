// A cheap stand-in for AbortController. In Node.js, a real one costs a sixth of a get that shares its answer.

/** The part of AbortSignal that the library needs. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: "abort", listener: () => void): void;
  removeEventListener(type: "abort", listener: () => void): void;
}

/** A signal that its owner can abort. */
export class Stopper implements Signal {
  aborted = false;
  reason: unknown;
  #listeners: (() => void)[] = [];

  abort(reason: unknown = new Error("the call was abandoned")): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    for (const listener of this.#listeners) listener();
  }

  addEventListener(_type: "abort", listener: () => void): void {
    this.#listeners = [...this.#listeners, listener];
  }

  removeEventListener(_type: "abort", listener: () => void): void {
    this.#listeners = this.#listeners.filter((other) => other !== listener);
  }
}

/** Returns a real signal that follows the given one. */
export function toAbortSignal(signal: Signal): AbortSignal {
  const controller = new AbortController();
  const follow = () => controller.abort(signal.reason);
  if (signal.aborted) follow();
  else signal.addEventListener("abort", follow);
  return controller.signal;
}

/** Runs work with a signal that follows the given one, and is also aborted after some milliseconds or at the end. */
export async function within<T>(limit: number, signal: Signal, work: (limited: Signal) => Promise<T>): Promise<T> {
  const limited = new Stopper();
  const stop = () => limited.abort(signal.reason);
  const timer = setTimeout(stop, limit);
  signal.addEventListener("abort", stop);
  if (signal.aborted) stop();
  try {
    return await work(limited);
  } finally {
    stop();
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);
  }
}

/** Waits for some time, or until one of the signals is aborted. */
export function pause(time: number, ...signals: Signal[]): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      for (const signal of signals) signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, Math.min(time, 2 ** 31 - 1));
    for (const signal of signals) signal.addEventListener("abort", end);
    if (signals.some((signal) => signal.aborted)) end();
  });
}
