// Questions and their signed answers, as docs/internals/answers.md defines them.

import { digest, tagged } from "./crypto.js";
import { equal, sized, toBase64, toBytes, toText, u32, u64, u8 } from "./encoding.js";
import { check } from "./errors.js";
import { PageState } from "./feed.js";
import { type Key, signToken } from "./key.js";
import { maxFaulty, type Members, quorum } from "./members.js";
import type { Message } from "./message.js";

export const Subject = { READ: 1, NUMBERS: 2, LOG: 3, EVENTS: 4, RECEIPT: 5 } as const;
export const SUBJECTS = ["UNSPECIFIED", ...Object.keys(Subject)].map((name) => `SUBJECT_${name}`);

/** A relay can repeat a question for this many seconds. It is also how far our clock may be behind. */
const TOKEN_LIFETIME = 300;

export interface Question {
  subject: number;
  op: Uint8Array;
  number: number;
  nonce: Uint8Array;
}

/** The verified result of a read. It reflects every write that was answered before the read began. */
export interface Answer {
  readonly result: Uint8Array;
  /** The result, decoded as UTF-8. */
  readonly text: string;
  /** A batch that a correct signer had executed. */
  readonly batch: number;
  readonly epoch: number;
  readonly signers: readonly number[];
  /** The signed document as JSON, for `pbft verify`. */
  readonly proof: string;
}

export function newQuestion(subject: number, op: string | Uint8Array, number = 0): Question {
  return { subject, op: toBytes(op), number, nonce: crypto.getRandomValues(new Uint8Array(16)) };
}

/** Returns the body of a call to /v1/prove. */
export async function encodeQuestion({ subject, op, number, nonce }: Question, cluster: Uint8Array, key?: Key) {
  const audience = await digest("question", cluster, u8(subject), nonce, u64(number), op);
  const token = key && (await signToken(key, cluster, audience, Math.floor(Date.now() / 1000) + TOKEN_LIFETIME));
  return { subject: SUBJECTS[subject], op: toBase64(op), number, nonce: toBase64(nonce), token };
}

/** Checks that a document, whose chain has been followed, answers the question that the named client asked. */
export async function checkAnswer(
  members: Members,
  document: Message,
  question: Question,
  name: string,
): Promise<Answer> {
  const { cluster } = members;
  const { subject, nonce, op } = question;
  const [epoch, voters] = [document.uint("epoch"), document.uint("voters")];
  const [caller, result] = [document.string("caller"), document.bytes("result")];
  check(equal(document.bytes("cluster_id"), cluster), "the answer belongs to another cluster");
  check(equal(document.bytes("nonce"), nonce), "the answer has another nonce, so it may be stale");
  check(
    document.choice("subject", SUBJECTS) === subject && equal(document.bytes("op"), op),
    "it answers another question",
  );
  check(caller === "" || caller === name, `the answer is meant for a caller other than "${name}"`);
  check(epoch >= members.epoch, `the answer is from epoch ${epoch}, but epoch ${members.epoch} has begun`);
  const votersDigest = await members.votersDigest();
  check(
    voters === members.voters && equal(document.bytes("voters_digest"), votersDigest),
    `no proofs lead to the voters of epoch ${epoch}: they are being withheld, or you need the current pbft.yaml`,
  );

  // Entries never change, so one correct signer is enough for them.
  const hasEntries = (subject === Subject.LOG || subject === Subject.EVENTS) && result[0] === PageState.ENTRIES;
  const digests = [await digest("value", cluster, op), await digest("value", cluster, result)];
  const statement = [u64(epoch), u32(voters), votersDigest, u8(subject), nonce, sized(caller), ...digests];
  const valid = await members.signatures(document, hasEntries ? maxFaulty(members.size) + 1 : quorum(voters), (s) =>
    tagged("answer", cluster, ...statement, u64(s.uint("n")), u64(s.uint("time_us"))),
  );

  const signatures = Array.from(valid, ([replica, s]) => {
    return { replica, n: s.uint("n"), time_us: s.uint("time_us"), signature: toBase64(s.bytes("signature")) };
  });
  const batch = signatures.map((s) => s.n).sort((a, b) => b - a)[maxFaulty(voters)] ?? 0;
  const proof = JSON.stringify({
    ...{ cluster_id: toBase64(cluster), epoch, voters, subject: SUBJECTS[subject], nonce: toBase64(nonce), caller },
    ...{ op: toBase64(op), result: toBase64(result), signatures, chain: members.encodedChain },
    voters_digest: toBase64(votersDigest),
  });
  return { result, text: toText(result), batch, epoch, signers: [...valid.keys()], proof };
}
