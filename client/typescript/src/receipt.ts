import type { Config } from "./config.js";
import { digest, tagged } from "./crypto.js";
import { equal, sized, toBase64, toText, u64, u8 } from "./encoding.js";
import { check } from "./errors.js";
import { maxFaulty, Members } from "./members.js";
import { Message } from "./message.js";

const KINDS = ["UNSPECIFIED", "OPERATION", "READ", "CONFIG", "REJOIN"].map((name) => `REQUEST_KIND_${name}`);
const STATUS_OK = 1;

/** The verified statement of f+1 voters that a request was executed. */
export interface Receipt {
  readonly client: string;
  readonly number: number;
  /** 1 for an operation of the application, and 3 for an administrator's request. */
  readonly kind: number;
  readonly op: Uint8Array;
  /** The result, unless the receipt has only its digest. */
  readonly result: Uint8Array | undefined;
  /** The result, decoded as UTF-8. */
  readonly text: string | undefined;
  /** The batch that executed the request. */
  readonly batch: number;
  readonly epoch: number;
  readonly signers: readonly number[];
  /** The receipt as JSON, for `verifyReceipt` and `pbft verify`. */
  readonly proof: string;
}

/** Checks a receipt without the cluster. It throws a VerificationError unless the receipt is valid. */
export async function verifyReceipt(config: Config, json: string): Promise<Receipt> {
  const document = Message.parse(json);
  return checkReceipt(await Members.of(config).follow(document), document);
}

/** Checks a receipt whose chain has been followed. */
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
  // Replicas without a vote count towards f, so forgers cannot lower it by ending the chain before one got its vote.
  const valid = await members.signatures(document, maxFaulty(members.size) + 1, () => signed);

  // The proof is rebuilt from what was verified, so that a relay cannot spoil it with additions.
  const proof = JSON.stringify({
    ...{ cluster_id: toBase64(cluster), epoch, client, number, kind: KINDS[kind], op: toBase64(op), n: batch },
    ...(result ? { result: toBase64(result) } : { tombstone: { digest: toBase64(hash) } }),
    signatures: Array.from(valid, ([replica, s]) => ({ replica, signature: toBase64(s.bytes("signature")) })),
    chain: members.encodedChain,
  });
  const text = result && toText(result);
  return { client, number, kind, op, result, text, batch, epoch, signers: [...valid.keys()], proof };
}
