"""Reads a program's entries directly, with the first two questions of a mirror (docs/internals/mirror.md).

A quorum signs the current position, and the page is never older than that, so the read is linearizable.
"""

import asyncio
import time
from enum import IntEnum

from ._answer import Question, Subject
from ._cluster import Cluster
from ._encoding import sized, u8, u32
from ._errors import RefusedError
from ._feed import PageState, parse_page
from ._gate import Gate
from ._members import max_faulty
from ._mirror import Put, StatePage, parse_entries
from ._transport import Endpoint

_PAUSE = 0.1


class _Shape(IntEnum):
    WITH_VALUES = 0
    KEYS_ONLY = 1
    ONLY_START = 2


class Entries:
    """The direct reads of one client."""

    def __init__(self, cluster: Cluster, gate: Gate) -> None:
        self._cluster = cluster
        self._gate = gate

    async def get(self, key: bytes, deadline: float) -> bytes | None:
        # A page without a limit also has the keys that follow this one.
        entries, _ = await self._read(key, key, 1, _Shape.ONLY_START, deadline)
        return entries[0].value if entries and entries[0].key == key else None

    async def page(
        self, prefix: bytes, after: bytes, limit: int, values: bool, deadline: float
    ) -> tuple[tuple[Put, ...], bool]:
        """Return the first entries with a prefix that follow a key, and whether there are more."""
        start = max(prefix, after + b"\0" if after else b"")
        if not start.startswith(prefix):
            await self.get(prefix, deadline)  # No key follows, but the caller's right is checked all the same.
            return (), False

        # A program can store the empty key. A page must not end with that, or the next one would be the first again.
        shape = _Shape.WITH_VALUES if values else _Shape.KEYS_ONLY
        entries, more = await self._read(prefix, start, limit, shape, deadline)
        if more and entries[-1].key == b"":
            return await self._read(prefix, start, limit + 1, shape, deadline)
        return entries, more

    async def _read(
        self, prefix: bytes, start: bytes, limit: int, shape: _Shape, deadline: float
    ) -> tuple[tuple[Put, ...], bool]:
        async with self._gate.enter(deadline):
            while True:
                now = await self._now(deadline)
                page = await self._state(sized(now) + sized(prefix) + sized(start), u32(limit) + u8(shape), deadline)
                if page.state == PageState.ENTRIES:
                    return page.puts[:limit], page.next is not None or len(page.puts) > limit

                # A seal between the two questions has dropped the position.
                await asyncio.sleep(min(_PAUSE, deadline - time.monotonic()))

    async def _now(self, deadline: float) -> str:
        async def attempt(endpoint: Endpoint) -> str:
            return parse_page(await self._ask_at(endpoint, Subject.POSITION, b"")).next.resume

        return await self._cluster.call(deadline, attempt, cost=1, declines=True)

    async def _state(self, op: bytes, bounds: bytes, deadline: float) -> StatePage:
        cluster = self._cluster
        refusers: set[str] = set()

        async def attempt(endpoint: Endpoint) -> StatePage:
            try:
                return parse_entries(await self._ask_at(endpoint, Subject.STATE, op + bounds))
            except RefusedError as error:
                if error.code != "INVALID_ARGUMENT":
                    raise

                # The previous release refuses the limit. One liar must not be able to make every get a large one.
                refusers.add(endpoint.name)
                if cluster.direct and len(refusers) <= max_faulty(len(cluster.members.voters)):
                    raise
            return parse_entries(await self._ask_at(endpoint, Subject.STATE, op))

        return await cluster.call(deadline, attempt, declines=True)

    async def _ask_at(self, endpoint: Endpoint, subject: Subject, op: bytes) -> bytes:
        await self._cluster.reconfirm_at(endpoint)
        return (await self._cluster.ask_at(endpoint, Question(subject, op, needs_proof=False))).result
