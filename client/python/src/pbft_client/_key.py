"""A client's key, and the tokens that prove it (docs/reference/signing.md)."""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ._crypto import format_key, raw_key, tagged
from ._encoding import u64
from ._errors import ConfigError
from ._runtime import in_thread
from ._saved import decode_text
from ._secrets import with_path

OPERATION = 1  # The kind of a request that holds an operation of the application.
READ = 2  # The kind of one whose operation must not write.
# A relay can repeat a question for this many seconds. It is also how far our clock may be behind.
TOKEN_LIFETIME = 300


@dataclass(frozen=True)
class Key:
    """An Ed25519 key. Construct one yourself to keep the private key elsewhere, such as in a hardware module."""

    public_key: str
    """The public key, as `pbft grant` takes it."""
    sign: Callable[[bytes], bytes] = field(repr=False)  # The repr of a partial function shows its arguments.
    name: str | None = None
    """The name to which the key was granted, if it is known."""

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Key:
        """Read a key file, as `pbft key` writes it."""
        return cls.parse(with_path(path, "pass the text of a key to Key.parse", lambda: Path(path).read_bytes()))

    @classmethod
    def parse(cls, pem: str | bytes) -> Key:
        """Parse the text of a key file."""
        text = re.sub(r"(?m)^[> \t]+", "", decode_text(pem)).encode(errors="replace")  # It may be indented or quoted.
        if re.search(b"BEGIN (OPENSSH|ENCRYPTED) PRIVATE KEY", text):
            raise ConfigError(
                "the key is encrypted or in OpenSSH's format, which this library cannot read: "
                'create a plain key for this client with "pbft key FILE", and have it granted'
            )

        with suppress(ValueError, TypeError, UnsupportedAlgorithm):  # Their messages may quote the text.
            secret = load_pem_private_key(text, password=None)
            if isinstance(secret, Ed25519PrivateKey):
                return cls(format_key(secret.public_key()), secret.sign, _name_in(text))
        raise ConfigError('the key must be an Ed25519 private key in PEM, as "pbft key" writes it')


def _name_in(pem: bytes) -> str | None:
    if b"BEGIN CERTIFICATE" not in pem:
        return None
    names = x509.load_pem_x509_certificate(pem).subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return str(names[0].value) if names else None


async def sign_bytes(key: Key, data: bytes) -> bytes:
    if isinstance(getattr(key.sign, "__self__", None), Ed25519PrivateKey):
        return key.sign(data)
    return await in_thread(lambda: key.sign(data))  # A hardware module must not hold up the other calls.


async def sign_token(key: Key, cluster: bytes, audience: bytes, expires: int) -> str:
    """Return a token that proves the key for one question or replica. It expires at a time in seconds since 1970."""
    fields = raw_key(key.public_key) + audience + u64(expires)
    token = fields + await sign_bytes(key, tagged("token", cluster, fields))
    return "pbft1." + base64.urlsafe_b64encode(token).decode().rstrip("=")
