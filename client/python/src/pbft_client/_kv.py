"""The commands and the results of the kv application, and the convention for an application's errors."""

import re

from ._encoding import printable, to_bytes
from ._errors import ApplicationError, ConfigError
from ._results import Answer, Receipt

_MAX_KEY = 1024
_ETCD_MALFORMED = 65  # This is ErrMalformed in internal/etcd/op.
_ETCD_IGNORES = "this cluster runs the application etcd, which ignores such operations: use a client for etcd"


def check_operation(application: str, op: bytes) -> None:
    """Refuse an operation that the application would ignore. Once it is signed, a refusal would prove nothing."""
    if application == "etcd" and op[:1] >= b" ":  # Its operations begin with a small version number.
        raise ConfigError(_ETCD_IGNORES)


def check_result(application: str, outcome: Receipt | Answer, check: bool) -> None:
    """Raise an error if the application has ignored an operation or, with `check`, if it has refused it."""
    if application == "etcd":
        _check_etcd_result(outcome, check)
    elif check:
        _check_text_result(application, outcome)


def _check_etcd_result(outcome: Receipt | Answer, check: bool) -> None:
    # A result begins with one byte each for the version, the kind of operation and the error.
    code = int.from_bytes((outcome.result or b"")[2:3], "big")
    if code == _ETCD_MALFORMED:
        raise ApplicationError(_ETCD_IGNORES, outcome)
    if code and check:
        raise ApplicationError(f"the application etcd has refused the operation with its error {code}", outcome)


def _check_text_result(application: str, outcome: Receipt | Answer) -> None:
    """Apply the same rule as `pbft submit`."""
    # The result of a get is a stored value, which may itself begin with ERROR. In a program, it is an error.
    is_get = application != "program" and re.fullmatch(b"get [^ ]+", outcome.op)
    prefix = b"ERROR the values of this batch have " if is_get else b"ERROR "
    if outcome.result and outcome.result.startswith(prefix):
        raise ApplicationError(f"the application has refused the operation: {printable(outcome.text or '')}", outcome)


def encode_key(key: str | bytes, least: int = 1) -> bytes:
    encoded = to_bytes(key, "surrogateescape")
    if not least <= len(encoded) <= _MAX_KEY:
        raise ConfigError(f"a key must have between {least} and {_MAX_KEY} bytes, got {len(encoded)}")
    if b" " in encoded:
        raise ConfigError(f"a key must not contain a space, got {printable(repr(key))}")
    return encoded


def split_result(outcome: Receipt | Answer, *expected: bytes) -> tuple[bytes, bytes]:
    """Return the first word of a result, which must be one of those expected, and the rest."""
    word, _, rest = (outcome.result or b"").partition(b" ")
    if word not in expected:
        problem = f'this call needs the kv application, but the result was "{printable(outcome.text or "")}"'
        raise ApplicationError(problem, outcome)
    return word, rest
