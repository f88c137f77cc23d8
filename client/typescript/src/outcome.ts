// Obtains the receipt for a request.

import type { Cluster } from "./cluster.js";
import { toBase64 } from "./encoding.js";
import { NumberTakenError, RefusedError, UnknownOutcomeError } from "./errors.js";
import type { Plan } from "./failover.js";
import { OPERATION, type SignedRequest } from "./key.js";
import type { Receipt } from "./receipt.js";

/** Reports whether an error claims that a request's number is closed or used. */
export function isLostNumber(error: unknown): error is RefusedError {
  return error instanceof RefusedError && ["OUT_OF_RANGE", "ALREADY_EXISTS"].includes(error.code);
}

/** Sends a request until there is a receipt for its number. Errors are not signed, so they prove nothing. */
export async function deliver(cluster: Cluster, request: SignedRequest, signal: AbortSignal): Promise<Receipt> {
  const { client, number } = request;
  const isOurs = (receipt: Receipt) => receipt.kind === OPERATION && toBase64(receipt.op) === request.op;
  const receipt = await fullestReceipt(cluster, signal, async (endpoint, signal) => {
    try {
      return await cluster.receiptAt(endpoint, request, signal);
    } catch (error) {
      if (!isLostNumber(error)) throw error;
      const earlier = await cluster.receiptAt(endpoint, { client, number }, signal);
      // Receipts do not name the session, so this one may be for another program's identical operation.
      if (error.code === "ALREADY_EXISTS" && request.session !== 0 && isOurs(earlier)) throw error;
      return earlier;
    }
  }).catch((cause: unknown) => {
    throw new UnknownOutcomeError(request, cause);
  });
  if (!isOurs(receipt)) throw new NumberTakenError(`${client} has used the number ${number} for another operation`);
  return receipt;
}

/** Anybody can replace the result in a receipt with its digest, so such a receipt is returned only as a last resort. */
export async function fullestReceipt(
  cluster: Cluster,
  signal: AbortSignal,
  attempt: Plan<Receipt>["attempt"],
): Promise<Receipt> {
  let lastResort: Receipt | undefined;
  try {
    return await cluster.call(signal, async (endpoint, signal) => {
      await cluster.reconfirmAt(endpoint, signal);
      const receipt = await attempt(endpoint, signal);
      if (receipt.result) return receipt;
      lastResort = receipt;
      throw new RefusedError("DATA_LOSS", "the receipt lacks the result");
    });
  } catch (error) {
    if (lastResort) return lastResort;
    throw error;
  }
}
