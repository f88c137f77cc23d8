"""Turns the URLs of relays into endpoints. Errors and logs show an endpoint's URL, so it must hold no password."""

import re
from collections.abc import Sequence
from contextlib import suppress
from urllib.parse import unquote_to_bytes, urlsplit

from ._encoding import to_base64
from ._errors import ConfigError
from ._transport import Endpoint


def parse_relays(urls: Sequence[str]) -> list[Endpoint]:
    relays: dict[str, Endpoint] = {}
    for i, url in enumerate(urls):
        relay = _parse(url)
        if relay is None:
            raise ConfigError(
                f"urls must be a list of URLs like https://[USER:PASSWORD@]HOST[:PORT][/PATH], but urls[{i}] is not; "
                "begin it with http:// or https://, and percent-encode special characters in a password"
            )
        relays.setdefault(relay.url, relay)
    return list(relays.values())


def _parse(url: str) -> Endpoint | None:
    match = re.fullmatch(r"(https?://)(?:([^/?#]*)@)?([^?#]+)", url.strip())
    if not match:
        return None

    # If a password has a slash that is not encoded, its end looks like a part of the path.
    scheme, credentials, address = match.groups()
    public = scheme + address.rstrip("/")
    if re.search("[^/]@", address) or not _has_address(public):
        return None
    if not credentials:
        return Endpoint(public)

    user, _, password = credentials.partition(":")
    return Endpoint(public, authorization="Basic " + to_base64(unquote_to_bytes(f"{user}:{password}")))


def _has_address(url: str) -> bool:
    with suppress(ValueError):  # Its message would quote the URL.
        parts = urlsplit(url)
        return bool(parts.hostname) and parts.port != 0
    return False
