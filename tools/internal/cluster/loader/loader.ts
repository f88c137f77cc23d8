// Runs the TypeScript library for the tools. ../loader.go describes the arguments, the input and the output.

import { createInterface } from "node:readline";

import {
  type Answer,
  ApplicationError,
  type Client,
  connect,
  type Lock,
  NumberTakenError,
  OtherHistoryError,
  PbftError,
  type Receipt,
  type SignedRequest,
  UnknownOutcomeError,
  VerificationError,
  verifyAnswer,
  verifyReceipt,
} from "../../../../client/typescript/src/node.js";

interface Operation {
  ID: number;
  Connection: number;
  Action: string;
  Client: string;
  Number: number;
  Op: string;
  Key: string;
  Stored: string;
  From: string;
  Read: boolean;
  Group: boolean;
  Service: boolean;
  Defaults?: boolean;
  Timeout: number;
}

type Fields = Record<string, unknown>;

const decoder = new TextDecoder();
/** The locks that are held, by their tokens. */
const locks = new Map<string, Lock>();

function reply(message: Fields): void {
  console.log(JSON.stringify(message));
}

async function call(client: Client, op: Operation, timeout: number): Promise<Receipt | Answer> {
  const options = op.Defaults ? { timeout } : { timeout, check: false };
  if (op.Read) return client.read(op.Op, options);
  if (!op.Stored) {
    return client.submit(op.Op, { ...options, number: op.Number || undefined, idempotencyKey: op.Key || undefined });
  }

  const request = JSON.parse(op.Stored) as SignedRequest;
  try {
    return await client.send(request, options);
  } catch (error) {
    if (!(error instanceof UnknownOutcomeError) || error.retryable) throw error;
    // The request is still open, but the key that signed it has been replaced.
    return client.send(request, { ...options, signAgain: true });
  }
}

function report(outcome: Receipt | Answer): Fields {
  const fields = { Known: true, Gone: !outcome.result, Result: outcome.text };
  if (!("number" in outcome)) return fields;
  return { ...fields, Number: outcome.number, Batch: outcome.batch, Repeated: outcome.repeated };
}

async function writeOrRead(client: Client, op: Operation, timeout: number): Promise<Fields> {
  try {
    return report(await call(client, op, timeout));
  } catch (error) {
    if (!(error instanceof ApplicationError)) throw error;
    return { ...report(error.outcome), Refused: true };
  }
}

async function* log(client: Client, from: string): AsyncGenerator<Fields> {
  for await (const item of client.log({ from: from || undefined })) {
    const place = { type: item.type, position: item.position, resume: item.resume };
    if (item.type === "gap") {
      yield place;
    } else {
      yield { client: item.client, op: decoder.decode(item.op), result: decoder.decode(item.result), ...place };
    }
  }
}

async function follow(op: Operation, items: AsyncIterable<object>): Promise<never> {
  for await (const item of items) {
    reply({ ID: op.ID, Item: { ...item, keyBytes: undefined, valueBytes: undefined } });
  }
  throw new Error("the items have ended without an error");
}

/** Returns the verdict on a saved proof, under the names that `pbft verify --json` uses. */
async function verify({ config }: Client, text: string): Promise<Fields> {
  const refused = (error: unknown): undefined => {
    if (!(error instanceof VerificationError)) throw error;
  };
  const receipt = await verifyReceipt(config, text).catch(refused);
  const answer = receipt ? undefined : await verifyAnswer(config, text).catch(refused);
  const proof = receipt ?? answer;
  if (!proof) return { valid: false };

  return {
    valid: true,
    operation_base64: Buffer.from(proof.op).toString("base64"),
    result_base64: Buffer.from(proof.result ?? []).toString("base64"),
    epoch: proof.epoch,
    signers: proof.signers,
    client: receipt?.client,
    number: receipt?.number,
    n: receipt?.batch,
    subject: answer?.subject.replace("SUBJECT_", "").toLowerCase(),
  };
}

/** Carries out an action that only client/internal/liar uses. */
async function forLiar(client: Client, op: Operation, timeout: number): Promise<Fields> {
  switch (op.Action) {
    case "add":
      return { Result: String(await client.add(op.Op, op.Number, { idempotencyKey: op.Key || undefined, timeout })) };
    case "get":
      return { Result: await client.get(op.Op, { timeout }) };
    case "page": {
      const { values, more } = await client.page(op.Op, { limit: op.Number, values: true, timeout });
      return { Result: (more ? [...values, "more"] : values).join(" ") };
    }
    case "list":
      return { Result: (await client.list(op.Op, { timeout })).join(" ") };
    case "check":
      return { Result: (await client.submit(op.Op, { check: true, timeout })).text };
    case "history": {
      const lines = [];
      for await (const item of client.history(op.Op, { timeout })) {
        if (item.type === "gap" || item.type === "end") lines.push(item.type);
        else if (item.type !== "progress") lines.push(`${item.client} ${item.number} ${item.text}`);
      }
      return { Result: lines.join("\n") };
    }
    case "lock": {
      const lock = await client.lock(op.Op, { ttlSeconds: op.Number, timeout });
      locks.set(lock.token, lock);
      return { Result: lock.token, Number: Number(lock.fence) };
    }
    case "unlock":
      await locks.get(op.Op)?.release();
      locks.delete(op.Op);
      return {};
    case "verify":
      return { Result: JSON.stringify(await verify(client, op.Op)) };
    default:
      throw new Error(`there is no action ${op.Action}`);
  }
}

async function carryOut(client: Client, op: Operation): Promise<Fields> {
  const timeout = op.Timeout / 1e6 || Infinity;
  switch (op.Action) {
    case "":
      return writeOrRead(client, op, timeout);
    case "prepare":
      return { Stored: JSON.stringify(await client.sign(op.Op, { timeout })) };
    case "position":
      return { Known: true, Result: await client.position({ timeout }) };
    case "log":
      return follow(op, log(client, op.From));
    case "mirror":
      return follow(op, client.mirror(op.Op, { from: op.From || undefined }));
    default:
      return forLiar(client, op, timeout);
  }
}

/** Reports whether a call has only run out of time. An unknown outcome need not be retryable even then. */
function hasGivenUp(error: unknown): boolean {
  if (error instanceof UnknownOutcomeError) return error.retryable || hasGivenUp(error.cause);
  return error instanceof PbftError && error.retryable;
}

function failure(op: Operation, error: unknown): Fields {
  const outcome = {
    Error: String(error),
    Failed: !hasGivenUp(error),
    Unsent: !(error instanceof UnknownOutcomeError),
    Never: error instanceof NumberTakenError,
    OtherHistory: error instanceof OtherHistoryError,
  };
  if (!(error instanceof UnknownOutcomeError) || op.Key) return outcome;
  return { ...outcome, Number: error.request.number, Stored: JSON.stringify(error.request) };
}

async function answer(client: Client, op: Operation): Promise<void> {
  const outcome = await carryOut(client, op).catch((error: unknown) => failure(op, error));
  reply({ ID: op.ID, ...outcome });
}

const [config = "", key] = process.argv.slice(2);
const clients = new Map<string, Client>();

for await (const line of createInterface({ input: process.stdin })) {
  const op = JSON.parse(line) as Operation;
  const name = `${op.Connection} ${op.Client}`;
  // The timeout is for the release of a lock, which takes none of its own.
  const options = { groupWrites: op.Group, service: op.Service, ...(op.Service && { timeout: Infinity }) };
  const client = clients.get(name) ?? (await connect({ config, key, clientId: op.Client, ...options }));
  clients.set(name, client);
  void answer(client, op);
}
process.exit();
