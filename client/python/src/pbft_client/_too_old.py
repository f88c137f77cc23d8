"""Recognises a replica that is older than the previous release, by a feature that it lacks."""

from ._answer import Subject
from ._errors import RefusedError

_PREVIOUS_RELEASE = "0.11"

# The library checks these questions before it asks them, so only a replica that predates their form finds them invalid.
_PAGES = (Subject.LOG, Subject.EVENTS, Subject.CHANGES, Subject.STATE, Subject.POSITION)
# These always have an answer, so NOT_FOUND refers to the path. At a relay, that may be the fault of its URL.
_ALWAYS_FOUND = (Subject.READ, Subject.NUMBERS)


def explain_too_old(refusal: RefusedError, subject: Subject, direct: bool) -> RefusedError:
    """Add the remedy to a refusal that shows a missing feature. The code stays, so posing as too old gains nothing."""
    if refusal.code == "INVALID_ARGUMENT" and subject == Subject.WRITES:  # The previous release lacks this too.
        return RefusedError(
            refusal.code,
            "the server's release cannot list the changes of a key, so it must be upgraded first "
            f"(see docs/upgrade.md): {refusal}",
        )

    lacks_form = refusal.code == "INVALID_ARGUMENT" and subject in _PAGES
    lacks_path = refusal.code == "NOT_FOUND" and subject in _ALWAYS_FOUND and direct
    if not (lacks_form or lacks_path):
        return refusal

    return RefusedError(
        refusal.code,
        f"the replica is too old for this client, and must be upgraded to release {_PREVIOUS_RELEASE} first "
        f"(see docs/upgrade.md): {refusal}",
    )
