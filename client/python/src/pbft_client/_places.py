"""Orders a lock's writes among the other writes of its client."""

import asyncio
import enum
from collections.abc import Iterator
from contextlib import contextmanager

from ._gate import wait_until


class Place(enum.Enum):
    IN_TURN = enum.auto()
    FIRST = enum.auto()  # A renewal overtakes the writes that wait, which would otherwise cost their holder the lock.
    LAST = enum.auto()  # A release follows the earlier writes, which must not run in the next holder's tenure.


class Backlog:
    """The writes that have not ended yet. It holds one entry for each call that the program has made."""

    def __init__(self) -> None:
        self._writes: set[asyncio.Future[None]] = set()

    @contextmanager
    def including_one(self) -> Iterator[None]:
        ended = asyncio.get_running_loop().create_future()
        self._writes.add(ended)
        try:
            yield
        finally:
            self._writes.remove(ended)
            ended.set_result(None)

    async def await_earlier(self, deadline: float) -> None:
        """Wait for the present writes. A place in their queue is not enough, since one may lose its number later."""
        for ended in list(self._writes):
            if not ended.done():
                await wait_until(deadline, asyncio.shield(ended))
