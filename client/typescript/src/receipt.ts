import type { Config } from "./config.js";
import { digest, tagged } from "./crypto.js";
import { equal, sized, toBase64, toText, u64, u8 } from "./encoding.js";
import { check, unverified } from "./errors.js";
import { maxFaulty, Members } from "./members.js";
import type { Message } from "./message.js";
import { withChain } from "./proof.js";
import type { Receipt } from "./results.js";
import { isAnswer, parseSaved } from "./saved.js";
import { guardResult } from "./text.js";

const KINDS = ["UNSPECIFIED", "OPERATION", "READ", "CONFIG", "REJOIN"].map((name) => `REQUEST_KIND_${name}`);
const STATUS_OK = 1;

/** Checks a receipt without the cluster. It throws a VerificationError unless the receipt is valid. */
export async function verifyReceipt(config: Config, json: string | Uint8Array): Promise<Receipt> {
  const document = parseSaved(json);
  check(!isAnswer(document), "this is an answer: use verifyAnswer");
  return guardResult(checkSavedReceipt(config, document));
}

/** Follows the chain of a parsed receipt, and checks it. */
export async function checkSavedReceipt(config: Config, document: Message): Promise<Receipt> {
  const receipt = await checkReceipt(await Members.of(config).followSaved(document), document).catch(unverified);
  return withChain(receipt, toBase64(document.bytes("chain")));
}

/** Checks a receipt whose chain has been followed. The proof in the result has no chain yet. */
export async function checkReceipt(members: Members, document: Message): Promise<Receipt> {
  const { cluster } = members;
  check(equal(document.bytes("cluster_id"), cluster), "the receipt belongs to another cluster");
  const [client, number, op] = [document.string("client"), document.uint("number"), document.bytes("op")];
  const [epoch, batch, kind] = [document.uint("epoch"), document.uint("n"), document.choice("kind", KINDS)];
  const result = document.has("tombstone") ? undefined : document.bytes("result");
  const hash = result ? await digest("value", cluster, result) : document.message("tombstone").bytes("digest");
  check(result ?? (hash.length === 32 && !document.string("result")), "a receipt needs either a result or its digest");

  const request = [sized(client), u64(number), u64(batch), await digest("request", cluster, u8(kind), op)];
  const signed = tagged("reply", cluster, u64(epoch), ...request, u8(STATUS_OK), hash);
  const valid = await members.signatures(document, maxFaulty(members.voters) + 1, () => signed);
  // Replicas without a vote count towards f, so forgers cannot lower it by ending the chain before one got its vote.
  const needed = maxFaulty(members.size) + 1;
  check(valid.size >= needed, `it has valid signatures from ${valid.size} known replicas, but needs ${needed}`);

  // The proof is rebuilt from what was verified, so that a relay cannot spoil it with additions.
  const proof = JSON.stringify({
    ...{ cluster_id: toBase64(cluster), epoch, client, number, kind: KINDS[kind], op: toBase64(op), n: batch },
    ...(result ? { result: toBase64(result) } : { tombstone: { digest: toBase64(hash) } }),
    signatures: Array.from(valid, ([replica, s]) => ({ replica, signature: toBase64(s.bytes("signature")) })),
  });
  const text = result && toText(result);
  return { client, number, kind, op, result, text, batch, epoch, signers: [...valid.keys()], proof };
}
