"""What a client signs, as docs/signing.md defines it."""

from __future__ import annotations

import base64
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypedDict

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ._crypto import digest, format_key, raw_key, tagged
from ._encoding import sized, to_base64, to_bytes, u8, u32, u64
from ._errors import ConfigError

OPERATION = 1  # The kind of a request that holds an operation of the application.
_NO_CLIENT_TIME = 0x7FF8000000000001


class SignedRequest(TypedDict):
    """A request that is executed at most once, however often it is sent. It can be stored as JSON."""

    client: str
    number: int
    session: int
    op: str
    """The operation, in base64."""
    signature: str


@dataclass(frozen=True)
class Key:
    """An Ed25519 key. Construct one yourself to keep the private key elsewhere, such as in a hardware module."""

    public_key: str
    """The public key, as `pbft grant` takes it."""
    sign: Callable[[bytes], bytes]
    name: str | None = None
    """The name to which the key was granted, if it is known."""

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Key:
        """Read a key file, as `pbft key` writes it."""
        return cls.parse(Path(path).read_bytes())

    @classmethod
    def parse(cls, pem: str | bytes) -> Key:
        """Parse the text of a key file."""
        problem = 'the key must be an Ed25519 private key in PEM, as "pbft key" writes it'
        try:
            secret = load_pem_private_key(to_bytes(pem), password=None)
            name = _name_in(to_bytes(pem))
        except (ValueError, TypeError, UnsupportedAlgorithm) as error:
            raise ConfigError(problem) from error
        if not isinstance(secret, Ed25519PrivateKey):
            raise ConfigError(problem)
        return cls(format_key(secret.public_key()), secret.sign, name)


def _name_in(pem: bytes) -> str | None:
    if b"BEGIN CERTIFICATE" not in pem:
        return None
    names = x509.load_pem_x509_certificate(pem).subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return str(names[0].value) if names else None


def sign_request(key: Key, cluster: bytes, client: str, number: int, session: int, op: bytes) -> SignedRequest:
    """Sign an operation. The session is a number below 2^32, or 0 for none."""
    hashed = digest("value", cluster, op)
    signed_session = u32(session) + hashed[4:8] if session else u8(hashed[0] | 0x80) + hashed[1:8]
    request = u64(number) + u8(OPERATION) + sized(op) + u64(_NO_CLIENT_TIME) + sized("")
    signature = key.sign(tagged("group", cluster, sized(client), signed_session, u32(1), request))
    return SignedRequest(
        client=client,
        number=number,
        session=session,
        op=to_base64(op),
        signature=to_base64(raw_key(key.public_key) + signature),
    )


def sign_token(key: Key, cluster: bytes, audience: bytes, expires: int) -> str:
    """Return a token that proves the key for one question or replica. It expires at a time in seconds since 1970."""
    fields = raw_key(key.public_key) + audience + u64(expires)
    token = fields + key.sign(tagged("token", cluster, fields))
    return "pbft1." + base64.urlsafe_b64encode(token).decode().rstrip("=")
