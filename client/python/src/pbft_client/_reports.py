"""Learns of members to which no proof leads, as after a seal, from a quorum of the known voters."""

import time
from dataclasses import replace

from ._crypto import raw_key
from ._errors import check
from ._key import TOKEN_LIFETIME, Key, sign_token
from ._members import Members, quorum
from ._proof import replicas_of
from ._transport import Endpoint, Transport


class Reports:
    """What each replica says the members are. Reports are not signed, so they count only on pinned connections."""

    def __init__(self, transport: Transport, key: Key | None, cluster: bytes) -> None:
        self._transport, self._key, self._cluster = transport, key, cluster
        self._by_key: dict[str, Members] = {}

    async def fetch(self, endpoint: Endpoint) -> None:
        if not (endpoint.key and self._key):
            return
        token = await sign_token(self._key, self._cluster, raw_key(endpoint.key), int(time.time()) + TOKEN_LIFETIME)
        response = await self._transport.get(endpoint, "/v1/configuration", token)
        check(response.binary("cluster_id") == self._cluster, "it belongs to another cluster")
        present = response.message("present")
        listed = replicas_of({value.string("name"): value.string("value") for value in present.messages("values")})
        voters = present.uints("members")
        replicas = tuple(replace(replica, votes=i in voters) if replica else None for i, replica in enumerate(listed))
        self._by_key[endpoint.key] = Members(self._cluster, present.uint("epoch"), replicas)

    def agreed(self, known: Members) -> Members:
        """Return the members that a quorum of the known voters has reported, or else the known ones."""
        reports = [self._by_key[key] for key in known.voters.values() if key in self._by_key]
        return next((report for report in reports if reports.count(report) >= quorum(len(known.voters))), known)
