"""Digests, signatures and public keys."""

import functools
import hashlib
import re

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ._curve import is_safe_key, verify_cofactored
from ._encoding import from_base64, to_base64


def tagged(tag: str, cluster: bytes, *fields: bytes) -> bytes:
    """Return the bytes that are hashed or signed for some fields."""
    return b"".join([f"pbft1/{tag}\0".encode(), cluster, *fields])


def digest(tag: str, cluster: bytes, *fields: bytes) -> bytes:
    return hashlib.sha256(tagged(tag, cluster, *fields)).digest()


def is_public_key(text: str) -> bool:
    """Report whether a text is a public key in the one form that pbft.yaml uses, so that keys compare as strings."""
    return re.fullmatch("MCowBQYDK2VwAyEA[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=", text) is not None


def format_key(key: Ed25519PublicKey) -> str:
    return to_base64(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))


def raw_key(key: str) -> bytes:
    """Return the 32 bytes of a public key."""
    return from_base64(key)[-32:]


def key_from_raw(raw: bytes) -> str:
    return "MCowBQYDK2VwAyEA" + to_base64(raw)


@functools.lru_cache(maxsize=256)
def _import_key(key: str) -> Ed25519PublicKey | None:
    raw = raw_key(key)
    return Ed25519PublicKey.from_public_bytes(raw) if is_safe_key(raw) else None


def verify(key: str, signed: bytes, signature: bytes) -> bool:
    """Report whether the replicas would accept a signature."""
    imported = _import_key(key)
    if imported is None or len(signature) != 64:
        return False
    try:
        imported.verify(signature, signed)
    except InvalidSignature:
        return verify_cofactored(raw_key(key), signed, signature)
    return True
