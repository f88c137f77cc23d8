// Keeps an endpoint from holding a client back with answers that are valid, but useless.

import { type Endpoint, nameOf } from "./transport.js";

/**
 * The endpoints that have lost their turn in a series of calls, such as those for the pages of a feed. A correct
 * endpoint may give a useless answer too, so this proves no fault, and does not affect any other calls.
 */
export class Turns {
  #asked: string[] = [];
  #passed: string[] = [];

  /** Puts those last that have most recently lost their turn, but only as many as may be faulty. */
  order(ranked: readonly Endpoint[], faulty: number): Endpoint[] {
    this.#passed = faulty > 0 ? this.#passed.slice(-faulty) : [];
    const place = (endpoint: Endpoint) => this.#passed.indexOf(nameOf(endpoint));
    return [...ranked].sort((a, b) => place(a) - place(b));
  }

  /** Records the endpoints that a call has asked. The last one has given the answer. */
  answered(asked: readonly Endpoint[]): void {
    this.#asked = asked.map(nameOf);
  }

  /** Passes the turn on, because the last answer has led nowhere. */
  useless(): void {
    for (const name of this.#asked) this.#passed = [...this.#passed.filter((other) => other !== name), name];
    this.#asked = [];
  }

  /** Returns to the usual order, because the client has made progress. */
  useful(): void {
    this.#asked = [];
    this.#passed = [];
  }
}
