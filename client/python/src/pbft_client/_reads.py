"""The results of requests that are ordered as reads, as docs/internals/encoding.md defines them."""

import json
from contextlib import suppress

from ._errors import RefusedError
from ._phrases import READ_MARK

ORDERED_READS_SINCE = 7
ASK_IF_WRITES = b"\0pbft: does this write? "

USE_SUBMIT = "the operation is not a read, so it was not executed: use submit"
NEEDS_KV = 'this call needs the application kv, which "pbftd init DIR --app kv" gives a new cluster'


class WouldWrite(Exception):
    """An operation is not a read. The caller gets a refusal instead, with the advice that suits its call."""


def answer_in(result: bytes) -> bytes | None:
    """Return the application's answer, or None if the result is a refusal."""
    if result.startswith(READ_MARK + b"="):
        return result[len(READ_MARK) + 1 :]
    return None if result.startswith(READ_MARK) else result


def is_kv_write(op: bytes) -> bool:
    """Report whether an operation of the application kv would write. A cas in text with equal values does not."""
    if op.lstrip().startswith(b"{"):
        with suppress(ValueError):
            return json.loads(op).get("op") in ("put", "delete", "cas", "add")

    verb, *words = op.split(b" ", 3)
    compares = len(words) == 3 and words[1] == words[2]
    return verb in (b"put", b"delete") or (verb == b"cas" and not compares)


def not_a_read(application: str, advice: str) -> RefusedError:
    if application == "log":  # The usual advice would append the read to the log.
        return RefusedError(
            "FAILED_PRECONDITION",
            'the operation is not a read, because the application "log" has none, so it was not executed; '
            'for a key-value store, create a cluster with "pbftd init DIR --app kv"',
        )
    return RefusedError("FAILED_PRECONDITION", advice)
