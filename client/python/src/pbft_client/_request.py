"""Signs requests, as docs/reference/signing.md defines it, and examines those that a program has stored."""

import re
import secrets
from collections.abc import Mapping, Sequence
from typing import NamedTuple, cast

from ._crypto import digest, key_from_raw, raw_key, tagged, verify
from ._encoding import from_base64, sized, to_base64, u8, u32, u64
from ._errors import ConfigError
from ._key import OPERATION, Key, sign_bytes
from ._results import SignedRequest

_NO_EXTRAS = u64(0x7FF8000000000001) + sized("")  # A request has neither a client_time nor a reply_url.
_KEY_SIZE = 32  # A request's signature begins with the signer's public key.
_KEYED = 5  # The kind with which an operation is signed if it has an idempotency key.
_FIELDS_SIZE = 13 + len(_NO_EXTRAS)  # What a request takes apart from its operation.
_HEADER_SIZE = 40  # What an idempotency key adds.


class Operation(NamedTuple):
    """A request as it is signed."""

    number: int
    kind: int
    op: bytes


def operation_of(number: int, kind: int, op: bytes, idempotency_key: str | None, since: int) -> Operation:
    if idempotency_key is None:
        return Operation(number, kind, op)
    return Operation(number, _KEYED, key_digest(idempotency_key) + u64(since) + op)


def signed_size(op: bytes, idempotency_key: str | None) -> int:
    """Return how many bytes a request adds to a group."""
    return _FIELDS_SIZE + len(op) + (0 if idempotency_key is None else _HEADER_SIZE)


def group_bytes(client: str, session: bytes, operations: Sequence[Operation]) -> bytes:
    """Return the signed bytes from the client id on."""
    requests = [u64(number) + u8(kind) + sized(op) + _NO_EXTRAS for number, kind, op in operations]
    return b"".join([sized(client), session, u32(len(requests)), *requests])


def new_session() -> int:
    """Return a named session, which tells a request from those of other processes."""
    return 1 + secrets.randbelow((1 << 32) - 1)


def client_of(request: SignedRequest) -> str:
    """Return the client id of a request that the caller has supplied, after checking its fields."""
    for name, kind in ("client", str), ("number", int), ("op", str), ("signature", str):
        if not isinstance(request, Mapping) or not isinstance(request.get(name), kind):
            raise ConfigError(f'a request must be a dict with the field "{name}", as sign returns it')

    for name in "session", "since":
        if not re.fullmatch("[0-9]{1,20}", str(request.get(name) or 0)):
            raise ConfigError(f'the field "{name}" of a request must be a whole number, as sign returns it')
    return request["client"]


def key_digest(idempotency_key: str) -> bytes:
    """Return the digest that stands for an idempotency key. It does not depend on the cluster."""
    return digest("idempotency", b"", idempotency_key.encode())


def signed_session(cluster: bytes, request: SignedRequest) -> tuple[bytes, bool]:
    """Return the session under which a request is executed, and whether it tells equal operations apart."""
    hashed = digest("value", cluster, from_base64(request["op"]))
    derived = int.from_bytes(hashed[:8], "big") | 1 << 63
    named = int(request.get("session") or 0)

    # Other signers may name the derived session, in full or as JSON shows it, or one of more than 32 bits.
    if named in (0, derived, derived % (1 << 53)):
        return u64(derived), False
    return u32((named ^ (named >> 32)) % (1 << 32)) + hashed[4:8], True


async def with_signature(key: Key, cluster: bytes, request: SignedRequest, kind: int = OPERATION) -> SignedRequest:
    """Return a copy that the key has signed. It is the same request, because the key is no part of its identity."""
    signature = await sign_bytes(key, _statement(cluster, request, kind))
    signed = cast(SignedRequest, dict(request))  # The caller may have supplied any mapping.
    signed["signature"] = to_base64(raw_key(key.public_key) + signature)
    return signed


def has_other_signer(key: Key, cluster: bytes, request: SignedRequest) -> bool:
    """Report whether another key has signed a request. That is false if it is damaged, or is for another cluster."""
    if not re.fullmatch("[A-Za-z0-9+/]{128}", request["signature"]):
        return False

    signature = from_base64(request["signature"])
    signer = key_from_raw(signature[:_KEY_SIZE])
    return signer != key.public_key and verify(signer, _statement(cluster, request), signature[_KEY_SIZE:])


def _statement(cluster: bytes, request: SignedRequest, kind: int = OPERATION) -> bytes:
    session, _ = signed_session(cluster, request)
    op, since = from_base64(request["op"]), int(request.get("since") or 0)
    operation = operation_of(request["number"], kind, op, request.get("idempotency_key"), since)
    return tagged("group", cluster, group_bytes(request["client"], session, [operation]))
