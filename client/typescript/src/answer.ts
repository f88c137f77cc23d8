// Questions and their signed answers, as docs/internals/answers.md defines them.

import type { Config } from "./config.js";
import { digest, tagged } from "./crypto.js";
import { equal, sized, toBase64, toBytes, toText, u32, u64, u8 } from "./encoding.js";
import { check, UnknownSignersError, unverified } from "./errors.js";
import { PageState } from "./feed.js";
import { type Key, OPERATION, READ, signToken, TOKEN_LIFETIME } from "./key.js";
import { maxFaulty, Members, quorum } from "./members.js";
import type { Message } from "./message.js";
import { withChain } from "./proof.js";
import { answerIn } from "./reads.js";
import { checkSavedReceipt } from "./receipt.js";
import type { Answer } from "./results.js";
import { isAnswer, parseSaved } from "./saved.js";
import { guardResult } from "./text.js";

export const Subject = {
  READ: 1,
  NUMBERS: 2,
  LOG: 3,
  EVENTS: 4,
  RECEIPT: 5,
  OUTCOME: 6,
  PROGRESS: 7,
  KEY: 8,
  CHANGES: 9,
  STATE: 10,
  POSITION: 11,
  GROUP: 12,
  DATED_RECEIPT: 13,
  WRITES: 14,
} as const;
export const SUBJECTS = ["UNSPECIFIED", ...Object.keys(Subject)].map((name) => `SUBJECT_${name}`);

export interface Question {
  subject: number;
  op: Uint8Array;
  number: number;
  nonce: Uint8Array;
}

export function newQuestion(subject: number, op: string | Uint8Array, number = 0): Question {
  return { subject, op: toBytes(op), number, nonce: crypto.getRandomValues(new Uint8Array(16)) };
}

/** Returns the body of a call to /v1/prove. */
export async function encodeQuestion({ subject, op, number, nonce }: Question, cluster: Uint8Array, key?: Key) {
  const body = { subject: SUBJECTS[subject], op: toBase64(op), number, nonce: toBase64(nonce) };
  if (!key) return body;

  const audience = await digest("question", cluster, u8(subject), nonce, u64(number), op);
  return { ...body, token: await signToken(key, cluster, audience, Math.floor(Date.now() / 1000) + TOKEN_LIFETIME) };
}

/**
 * Checks the saved proof of a read without the cluster, and throws a VerificationError unless it is valid. The result
 * was true at some time, but may not be any more. Check that `op` and `subject` are what you expect.
 */
export function verifyAnswer(config: Config, json: string | Uint8Array): Promise<Required<Answer>> {
  return guardResult(checkSavedAnswer(config, json));
}

async function checkSavedAnswer(config: Config, json: string | Uint8Array): Promise<Required<Answer>> {
  const document = parseSaved(json);
  if (!isAnswer(document)) {
    // The proof of a read that had to be ordered is a receipt.
    const { kind, op, result: signed, batch, epoch, signers, proof } = await checkSavedReceipt(config, document);
    const result = signed && kind === READ ? answerIn(signed) : signed;
    check(result && [OPERATION, READ].includes(kind), "it is a receipt that does not hold the result of an operation");
    return { result, text: toText(result), batch, epoch, signers, proof, op, subject: "SUBJECT_READ" };
  }

  const [subject, nonce] = [document.choice("subject", SUBJECTS), document.bytes("nonce")];
  check(subject !== 0 && subject !== Subject.RECEIPT, `no answer has the subject ${SUBJECTS[subject]}`);
  check(nonce.length === 16, `the nonce must have 16 bytes, got ${nonce.length}`);
  const members = await Members.of(config).followSaved(document);
  const question = { subject, op: document.bytes("op"), number: 0, nonce };
  const answer = await checkAnswer(members, document, question, document.string("caller")).catch(unverified);
  return withChain(answer, toBase64(document.bytes("chain")));
}

/** Reports whether a statement stays true for ever, or can only make a mirror copy afresh. */
function oneCorrectSignerSuffices(subject: number, state: number | undefined): boolean {
  switch (subject) {
    case Subject.LOG:
    case Subject.EVENTS:
    case Subject.STATE:
    case Subject.POSITION:
    case Subject.WRITES:
      return state === PageState.ENTRIES;
    case Subject.CHANGES:
      return state === PageState.ENTRIES || state === PageState.GAP;
    default:
      return subject === Subject.OUTCOME || subject === Subject.PROGRESS || subject === Subject.GROUP;
  }
}

/** Checks that a document, whose chain has been followed, answers the question that the named client asked. */
export async function checkAnswer(
  members: Members,
  document: Message,
  question: Question,
  name: string,
): Promise<Required<Answer>> {
  const { cluster } = members;
  const { subject, nonce, op } = question;
  const [epoch, voters] = [document.uint("epoch"), document.uint("voters")];
  const [caller, result] = [document.string("caller"), document.bytes("result")];
  if (!equal(document.bytes("cluster_id"), cluster)) {
    throw new UnknownSignersError("the answer belongs to another cluster");
  }
  check(equal(document.bytes("nonce"), nonce), "the answer has another nonce, so it may be stale");
  check(
    document.choice("subject", SUBJECTS) === subject && equal(document.bytes("op"), op),
    "it answers another question",
  );
  check(caller === "" || caller === name, `the answer is meant for a caller other than "${name}"`);
  const votersDigest = await members.votersDigest();
  if (voters !== members.voters || !equal(document.bytes("voters_digest"), votersDigest)) {
    throw new UnknownSignersError(
      `no proofs lead to the voters of epoch ${epoch}: they are being withheld, or you need the current pbft.yaml`,
    );
  }

  const digests = [await digest("value", cluster, op), await digest("value", cluster, result)];
  const statement = [u64(epoch), u32(voters), votersDigest, u8(subject), nonce, sized(caller), ...digests];
  const needed = oneCorrectSignerSuffices(subject, result[0]) ? maxFaulty(members.size) + 1 : quorum(voters);
  const valid = await members.signatures(document, needed, (s) =>
    tagged("answer", cluster, ...statement, u64(s.uint("n")), u64(s.uint("time_us"))),
  );
  for (const i of valid.keys()) if (!members.replicas[i]?.votes) valid.delete(i);

  const signatures = Array.from(valid, ([replica, s]) => {
    return { replica, n: s.uint("n"), time_us: s.uint("time_us"), signature: s.bytes("signature") };
  });
  const batch = signatures.map((s) => s.n).sort((a, b) => b - a)[maxFaulty(voters)] ?? 0;

  // Most answers never reach a caller, so the proof is built only on demand.
  return {
    result,
    text: toText(result),
    batch,
    epoch,
    signers: [...valid.keys()],
    get proof() {
      return JSON.stringify({
        ...{ cluster_id: toBase64(cluster), epoch, voters, subject: SUBJECTS[subject], nonce: toBase64(nonce), caller },
        ...{ op: toBase64(op), result: toBase64(result), voters_digest: toBase64(votersDigest) },
        signatures: signatures.map((s) => ({ ...s, signature: toBase64(s.signature) })),
      });
    },
    op,
    subject: SUBJECTS[subject] ?? "",
  };
}
