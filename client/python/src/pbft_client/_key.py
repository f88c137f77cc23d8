"""What a client signs, as docs/signing.md defines it."""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ._crypto import digest, format_key, raw_key, tagged
from ._encoding import sized, to_base64, u8, u32, u64
from ._errors import ConfigError
from ._results import SignedRequest
from ._runtime import in_thread
from ._saved import decode_text

OPERATION = 1  # The kind of a request that holds an operation of the application.
# A relay can repeat a question for this many seconds. It is also how far our clock may be behind.
TOKEN_LIFETIME = 300
_NO_CLIENT_TIME = 0x7FF8000000000001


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
        text = re.sub(r"(?m)^[> \t]+", "", decode_text(pem)).encode(errors="replace")  # It may be indented or quoted.
        if re.search(b"BEGIN (OPENSSH|ENCRYPTED) PRIVATE KEY", text):
            raise ConfigError(
                "the key is encrypted or in OpenSSH's format, which this library cannot read: "
                'create a plain key for this program with "pbft key FILE", and have it granted'
            )
        try:
            secret = load_pem_private_key(text, password=None)
            name = _name_in(text)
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


def client_of(request: SignedRequest) -> str:
    """Return the client id of a request that the caller has supplied, after checking its fields."""
    for name, kind in ("client", str), ("number", int), ("op", str), ("signature", str):
        if not isinstance(request, Mapping) or not isinstance(request.get(name), kind):
            raise ConfigError(f'a request must be a dict with the field "{name}", as sign returns it')
    return request["client"]


async def _sign(key: Key, data: bytes) -> bytes:
    if isinstance(getattr(key.sign, "__self__", None), Ed25519PrivateKey):
        return key.sign(data)
    return await in_thread(lambda: key.sign(data))  # A hardware module must not hold up the other calls.


def signed_session(cluster: bytes, session: int, op: bytes) -> bytes:
    """Return the session under which an operation is executed. The argument is a number below 2^32, or 0 for none."""
    hashed = digest("value", cluster, op)
    return u32(session) + hashed[4:8] if session else u8(hashed[0] | 0x80) + hashed[1:8]


async def sign_request(key: Key, cluster: bytes, client: str, number: int, session: int, op: bytes) -> SignedRequest:
    request = u64(number) + u8(OPERATION) + sized(op) + u64(_NO_CLIENT_TIME) + sized("")
    group = tagged("group", cluster, sized(client), signed_session(cluster, session, op), u32(1), request)
    return SignedRequest(
        client=client,
        number=number,
        session=session,
        op=to_base64(op),
        signature=to_base64(raw_key(key.public_key) + await _sign(key, group)),
    )


async def sign_token(key: Key, cluster: bytes, audience: bytes, expires: int) -> str:
    """Return a token that proves the key for one question or replica. It expires at a time in seconds since 1970."""
    fields = raw_key(key.public_key) + audience + u64(expires)
    token = fields + await _sign(key, tagged("token", cluster, fields))
    return "pbft1." + base64.urlsafe_b64encode(token).decode().rstrip("=")
