// The bytes of a group, and what its signed answer proves (docs/internals/answers.md, "Groups").

import { type Question, Subject } from "./answer.js";
import { digest } from "./crypto.js";
import { concat, equal, fromBase64, Reader, sized, u32, u64, u8 } from "./encoding.js";
import { check } from "./errors.js";
import { type Content, encodeRequest } from "./request.js";

const DIGEST = 32;

export interface Member extends Content {
  readonly number: number;
}

/** Requests of one client id that share a named session, in the order of their numbers. */
export class Group {
  constructor(
    readonly client: string,
    readonly session: number,
    readonly members: readonly Member[],
  ) {}

  /** Returns the signed bytes, from the client id on. */
  encode(): Uint8Array {
    const requests = this.members.flatMap((member) => encodeRequest(member.number, member));
    return concat([sized(this.client), this.#signedSession(), u32(this.members.length), ...requests]);
  }

  /** Returns the question to which the response must hold the answer. */
  question(): Question {
    const op = concat([this.#signedSession(), sized(this.client), ...this.members.map(({ number }) => u64(number))]);
    return { subject: Subject.GROUP, op, number: 0, nonce: new Uint8Array(16) };
  }

  /**
   * Compares the results in a response, in base64, with the result of its verified answer. It returns the batch, and
   * the result of each member that is proved executed.
   */
  async executed(cluster: Uint8Array, signed: Uint8Array, encoded: readonly string[]) {
    const entries = new Reader(signed);
    const batch = entries.uint(8);
    const byNumber = new Map<number, { request: Uint8Array; result: Uint8Array }>();
    for (const text of encoded) {
      const number = entries.uint(8);
      const request = entries.take(DIGEST);
      const expected = entries.take(DIGEST);
      const result = fromBase64(text);
      check(equal(await digest("value", cluster, result), expected), "a result does not have the signed digest");
      byNumber.set(number, { request, result });
    }
    check(entries.offset === entries.size, "the answer lists more requests than there are results");

    const results: (Uint8Array | undefined)[] = [];
    for (const { number, kind, signedOp } of this.members) {
      const entry = byNumber.get(number);
      const isOurs = entry && equal(entry.request, await digest("request", cluster, u8(kind), signedOp));
      results.push(isOurs ? entry.result : undefined);
    }
    return { batch, results };
  }

  #signedSession(): Uint8Array {
    return concat([u32(this.session), u32(0)]);
  }
}
