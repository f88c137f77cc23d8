"""The commands and the results of the kv application, and the convention for an application's errors."""

import re

from ._encoding import printable, to_bytes
from ._errors import ApplicationError, ConfigError
from ._results import Answer, Receipt

_MAX_KEY = 1024


def check_result(op: bytes, outcome: Receipt | Answer) -> None:
    """Raise an error if the application has refused an operation, by the same rule as `pbft submit`."""
    # The result of a get is a stored value, which may itself begin with ERROR.
    prefix = b"ERROR the values of this batch have " if re.fullmatch(b"get [^ ]+", op) else b"ERROR "
    if outcome.result and outcome.result.startswith(prefix):
        raise ApplicationError(f"the application has refused the operation: {printable(outcome.text or '')}", outcome)


def encode_key(key: str | bytes, least: int = 1) -> bytes:
    encoded = to_bytes(key, "surrogateescape")
    if not least <= len(encoded) <= _MAX_KEY:
        raise ConfigError(f"a key must have between {least} and {_MAX_KEY} bytes, got {len(encoded)}")
    if b" " in encoded:
        raise ConfigError(f"a key must not contain a space, got {key!r}")
    return encoded


def split_result(outcome: Receipt | Answer, *expected: bytes) -> tuple[bytes, bytes]:
    """Return the first word of a result, which must be one of those expected, and the rest."""
    word, _, rest = (outcome.result or b"").partition(b" ")
    if word not in expected:
        problem = f'this call needs the kv application, but the result was "{printable(outcome.text or "")}"'
        raise ApplicationError(problem, outcome)
    return word, rest
