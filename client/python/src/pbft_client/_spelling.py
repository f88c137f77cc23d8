"""Reads the values that pbft.yaml may spell in several ways, as the replicas do."""

import re
from ipaddress import IPv6Address

from ._crypto import key_from_raw, raw_key

_SSH_KEY = re.compile(r"ssh-ed25519\s+(AAAAC3NzaC1lZDI1NTE5AAAAI[A-P][A-Za-z0-9+/]{42})(?!\S|.* AAAA)", re.DOTALL)

_LONGEST_SETTING = 3600.0
_AMOUNT = re.compile(r"\+?((?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)(?:(ms|milli|[nuµμ]s|[smh])[a-z]*|$)")
_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "milli": 1e-3, "m": 60, "h": 3600}


def normal_key(text: str) -> str:
    """Convert a public key in PEM or in OpenSSH's format to the usual form. The result may still be no valid key."""
    if ssh := _SSH_KEY.match(text):
        return key_from_raw(raw_key(ssh[1]))
    digits = re.sub(r"-----(BEGIN|END) PUBLIC KEY-----|\s", "", text).rstrip("=")
    return f"{digits}=" if digits else ""


def normal_host(text: str) -> str:
    """Return the spelling of a host that the replicas record, or "" if it is neither a name nor an address."""
    host = text.strip("[]")
    if re.fullmatch(r"[\w.-]+", host, re.ASCII):
        return host.lower().removesuffix(".")

    try:
        address = IPv6Address(host)
    except ValueError:
        return ""
    return str(address.ipv4_mapped or address)


def parse_seconds(value: str, default: float) -> float:
    """Read a time such as 5, 500 ms or 1m30s.

    Only locks need it, so an unknown spelling is no error. It counts as the most that the replicas allow.
    """
    text = value.replace(" ", "")
    if text in ("", "~", "null"):
        return default
    if _AMOUNT.sub("", text):
        return _LONGEST_SETTING
    return sum(float(amount) * _SECONDS.get(unit, 1) for amount, unit in _AMOUNT.findall(text))
