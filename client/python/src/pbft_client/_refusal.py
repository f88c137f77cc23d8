"""Decides whether an application has refused an operation, by the rule of internal/protocol/kvop/refusal.go."""

import json
import re

from ._phrases import ERROR, FAILED_READ, KV_AGAIN, UNMET

MAX_KEY = 1024

_TEXT_GET = re.compile(b"get [^ ]{1,%d}" % MAX_KEY)
# These are the statuses that stop each verb. A get or a delete has no condition, so even NOT_FOUND is a success there.
_STOPS = {"cas": (b"MISMATCH", b"NOT_FOUND"), "add": (b"BELOW_MIN",), "atomic": (b"MISMATCH", b"BELOW_MIN")}
# An operation with any other field is not the store's.
_FIELDS = {"op", "key", "old", "new", "amount", "min", "from_floor", "ttl_seconds", "conditions", "steps"}


def may_be_store(application: str) -> bool:
    """Report whether an application is the store, or may embed it. That is also so if its name is not known."""
    return application not in ("log", "etcd", "program")


def is_refusal(application: str, op: bytes, result: bytes) -> bool:
    """Report whether a result, or the beginning that an idempotency key has kept of it, is a refusal.

    That is so if it begins with ERROR and is no stored value, or if a condition, a minimum or a cas does not hold.
    """
    as_store = application != "program"  # A file that lacks state_machine says log, even for a store.
    if not result.startswith(ERROR):
        unmet = UNMET.match(result)
        return unmet is not None and as_store and unmet[1] in _STOPS.get(_verb_of(op), ())

    # A get in the text form returns the bare value, and has only these errors.
    if as_store and _TEXT_GET.fullmatch(op):
        return result in (KV_AGAIN, FAILED_READ)
    return True


def _verb_of(op: bytes) -> str:
    """Return the verb of an operation of the store in either form."""
    text = op.decode("utf-8-sig", errors="replace")
    if not text.lstrip().startswith("{"):
        return text.partition(" ")[0]

    try:
        fields = json.loads(text)
    except ValueError:
        return ""
    return str(fields.get("op")) if fields.keys() <= _FIELDS else ""
