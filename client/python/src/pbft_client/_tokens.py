"""Proves a client's key to the replicas without a signature for each question (docs/reference/signing.md)."""

import time
from typing import NamedTuple

from ._crypto import raw_key
from ._key import TOKEN_LIFETIME, Key, sign_token
from ._transport import Endpoint

_REUSE = 10  # A token is reused for this many seconds, which are taken from how far our clock may be behind.


class _Token(NamedTuple):
    text: str
    signed_at: int


class Tokens:
    """The latest token for each replica. It lets its holder ask anything, so only that replica may ever see it."""

    def __init__(self, key: Key | None, cluster: bytes) -> None:
        self._key = key
        self._cluster = cluster
        self._by_replica: dict[str, _Token] = {}

    async def for_replica(self, endpoint: Endpoint) -> str:
        """Return a token, or "" unless the connections to an endpoint are pinned to a replica's key."""
        if not (endpoint.key and self._key):
            return ""

        now = int(time.time())
        token = self._by_replica.get(endpoint.key)
        if not token or not 0 <= now - token.signed_at < _REUSE:
            text = await sign_token(self._key, self._cluster, raw_key(endpoint.key), now + TOKEN_LIFETIME)
            token = self._by_replica[endpoint.key] = _Token(text, now)
        return token.text
