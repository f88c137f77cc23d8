"""Keeps private keys and passwords out of errors, even if a program passes them in the wrong place."""

import re
from collections.abc import Callable
from typing import TypeVar

from ._errors import ConfigError

_SECRET = re.compile(
    r"""
    -----BEGIN | PRIVATE\ KEY-----
    | LS0tLS1CRUdJT                      # a key file in base64, as stores of secrets often hold it
    | BQYDK2VwBCIE | b3BlbnNzaC1rZXk     # the body of a key file, in PKCS #8 or OpenSSH's format
    | ://[^\s/@:]*:\S*@                  # a URL with a password
    """,
    re.VERBOSE,
)
# A bare key in hexadecimal or base64 cannot be told from a digest, so this applies only to paths that do not work.
_CONTENT = re.compile(r"\n|^[0-9a-fA-F]{64,}$|^[\w+/-]{43,}=+$")

T = TypeVar("T")


def has_secret(text: str) -> bool:
    return _SECRET.search(text) is not None


def with_path(path: object, remedy: str, use: Callable[[], T]) -> T:
    """Call a function that opens a path. The system's errors quote the path, which may be a key's text by mistake."""
    try:
        return use()
    except (OSError, TypeError, ValueError):
        if not has_secret(str(path)) and not _CONTENT.search(str(path)):
            raise

    # Raising this outside the handler keeps the system's error out of __context__, which error trackers record.
    raise ConfigError(f"expected the path of a file, but got what looks like its text or a secret: {remedy}")
