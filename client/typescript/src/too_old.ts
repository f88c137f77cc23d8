// Recognises a replica that is older than the previous release, by a feature that it lacks.

import { Subject } from "./answer.js";
import { RefusedError } from "./errors.js";

const PREVIOUS_RELEASE = "0.11";

/** The library checks these questions before it asks, so only a replica that predates their form finds them invalid. */
const PAGES: number[] = [Subject.LOG, Subject.EVENTS, Subject.CHANGES, Subject.STATE, Subject.POSITION];
/** These always have an answer, so NOT_FOUND refers to the path. At a relay, that may be the fault of its URL. */
const ALWAYS_FOUND: number[] = [Subject.READ, Subject.NUMBERS];

/** Adds the remedy to a refusal that shows a missing feature. The code stays, so posing as too old gains nothing. */
export function explainTooOld(error: unknown, subject: number, { direct }: { direct: boolean }): unknown {
  if (!(error instanceof RefusedError)) return error;

  // The previous release lacks this too.
  if (error.code === "INVALID_ARGUMENT" && subject === Subject.WRITES) {
    return new RefusedError(
      error.code,
      "the server's release cannot list the changes of a key, so it must be upgraded first " +
        `(see docs/upgrade.md): ${error.message}`,
    );
  }

  const lacksForm = error.code === "INVALID_ARGUMENT" && PAGES.includes(subject);
  const lacksPath = error.code === "NOT_FOUND" && ALWAYS_FOUND.includes(subject) && direct;
  if (!lacksForm && !lacksPath) return error;

  return new RefusedError(
    error.code,
    `the replica is too old for this client, and must be upgraded to release ${PREVIOUS_RELEASE} first ` +
      `(see docs/upgrade.md): ${error.message}`,
  );
}
