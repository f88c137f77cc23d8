"""Finds out which request has executed the operation of an idempotency key (docs/reference/signing.md)."""

import hashlib
import re
from dataclasses import replace

from ._answer import Question, Subject
from ._cluster import Cluster
from ._crypto import raw_key
from ._encoding import Reader, printable
from ._errors import ConfigError, RefusedError
from ._key import OPERATION, Key
from ._outcome import fullest_receipt
from ._phrases import ERROR
from ._refusal import is_refusal
from ._request import key_digest
from ._results import Answer, Receipt
from ._transport import Endpoint

KEYS_SINCE = 7  # Idempotency keys need this version of the rules.
NO_ROOM = "the write was not executed, because the cluster is said to have no room for its idempotency key"

_REST_IS_GONE = b"... [the rest of this result is gone]"
_MAX_KEPT = 40
_DIGEST = 32
_MAX_KEY = 255
_OP_DIGEST = 16
_ADMIN_FINGERPRINT = 10
_CONTROL_OR_SURROGATE = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def check_idempotency_key(key: object) -> None:
    if not isinstance(key, str) or _CONTROL_OR_SURROGATE.search(key):
        raise ConfigError(f"idempotency_key must be a str without control characters, got {printable(repr(key))}")
    if not 1 <= len(key.encode()) <= _MAX_KEY:
        raise ConfigError(f"idempotency_key must have 1 to {_MAX_KEY} bytes, got {len(key.encode())}")


def explain_reused(key: str) -> str:
    """A repeat that is spelt differently gets this too, and a new key would have it executed twice."""
    return (
        f"the idempotency key {key!r} was already used for another operation, so this one was not executed; an earlier "
        "write under this key was executed, so only a different write needs a new key, and a repeat under a new key "
        "would be executed twice (see docs/api.md#retries)"
    )


async def ask_about(cluster: Cluster, key: Key, client: str, idempotency_key: str, deadline: float) -> Answer:
    """Return the replicas' answer about an idempotency key. Its result is empty if they do not know the key."""
    scope = client.partition("/")[0]
    if scope == "admin":  # The administrators share a name, but not their keys.
        scope += "/" + raw_key(key.public_key)[:_ADMIN_FINGERPRINT].hex()

    async def attempt(endpoint: Endpoint) -> Answer:
        return await cluster.ask_at(endpoint, Question(Subject.KEY, key_digest(idempotency_key) + scope.encode()))

    return await cluster.call(deadline, attempt)


def is_of(answer: Answer, op: bytes) -> bool:
    """Report whether the key that an answer describes belongs to an operation."""
    return answer.result.startswith(hashlib.sha256(op).digest()[:_OP_DIGEST])


async def first_receipt(cluster: Cluster, answer: Answer, op: bytes, deadline: float) -> Receipt:
    """Return the receipt of the request that an answer describes, marked as a repeat."""
    record = Reader(answer.result[_OP_DIGEST:])
    batch = _varint(record)
    number = _varint(record)
    client = record.take(_varint(record)).decode()
    size, only_digest = divmod(_varint(record), 2)
    kept = record.take(_DIGEST if only_digest else size)
    beginning = answer.result[_OP_DIGEST + record.offset :][:_MAX_KEPT]  # It needs version 8 of the rules.

    async def attempt(endpoint: Endpoint) -> Receipt:
        return await cluster.receipt_at(endpoint, client, number)

    try:
        receipt = await fullest_receipt(cluster, deadline, attempt)
    except RefusedError:  # The history no longer has it, but the answer proves the execution too.
        proof = await cluster.whole_proof(answer, deadline)
        receipt = Receipt(client, number, OPERATION, op, None, batch, answer.epoch, answer.signers, proof)

    if receipt.result is not None:
        return replace(receipt, repeated=True)
    if not only_digest:
        return replace(receipt, result=kept, repeated=True)

    # Callers look for an error in the result, but would take any other part of it for data.
    is_error = beginning.startswith(ERROR) and is_refusal(cluster.config.state_machine, op, beginning)
    abridged = beginning.decode(errors="ignore").encode() + _REST_IS_GONE if is_error else None
    return replace(receipt, result=abridged, beginning=beginning or None, repeated=True)


def _varint(reader: Reader) -> int:
    """Read a number that has seven bits in each byte, beginning with the lowest."""
    more, bits = divmod(reader.uint(1), 128)
    return bits + 128 * _varint(reader) if more else bits
