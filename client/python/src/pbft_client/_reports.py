"""Learns of members to which no proof leads, as after a seal, from a quorum of the known voters."""

import time
from dataclasses import replace

from ._crypto import raw_key
from ._errors import check
from ._key import TOKEN_LIFETIME, Key, sign_token
from ._members import Members, quorum
from ._proof import replicas_of
from ._transport import Endpoint, Transport

_MAX_HOST = 1024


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
        check(all(len(replica.host) <= _MAX_HOST for replica in listed if replica), "a replica's host is too long")
        voters = present.uints("members")
        replicas = tuple(replace(replica, votes=i in voters) if replica else None for i, replica in enumerate(listed))
        self._by_key[endpoint.key] = Members(self._cluster, present.uint("epoch"), replicas)

    def news(self, known: Members, epoch: int) -> Members | None:
        """Return the members that a quorum of the known voters has reported, if they supersede those of an epoch."""
        reports = [self._by_key[key] for key in known.voters.values() if key in self._by_key]
        for report in reports:
            same = [other for other in reports if _claim(other) == _claim(report)]
            if len(same) >= quorum(len(known.voters)) and _supersedes(report, known, epoch):
                entries = zip(*(other.replicas for other in same))  # Each replica gets its most common address.
                return replace(report, replicas=tuple(max(entry, key=entry.count) for entry in entries))
        return None


def _claim(report: Members) -> object:
    """Return what correct reports have in common. After a seal, each has its own file's addresses, such as tunnels."""
    return report.epoch, len(report.replicas), report.keys, report.voters


def _supersedes(report: Members, known: Members, epoch: int) -> bool:
    # A proof without settings names no keys, so it may have led the client past a seal that has changed one.
    assumed = bool(known.chain) and not known.chain[-1].epoch.settings
    return report.epoch > epoch or (report.epoch == epoch and assumed and report.keys != known.keys)
