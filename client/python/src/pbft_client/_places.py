"""Orders a lock's writes among the other writes of its client."""

import asyncio
import enum
from collections.abc import Awaitable
from typing import TypeVar

from ._gate import wait_until

T = TypeVar("T")


class Place(enum.Enum):
    IN_TURN = enum.auto()
    FIRST = enum.auto()  # A renewal overtakes the writes that wait, which would otherwise cost their holder the lock.
    LAST = enum.auto()  # A release follows the earlier writes, which must not run in the next holder's tenure.


class Backlog:
    """The writes that have not ended yet. It holds one entry for each call that the program has made."""

    def __init__(self) -> None:
        self._writes: dict[object, asyncio.Event | None] = {}  # A write has an event only if somebody waits for it.

    async def including(self, write: Awaitable[T]) -> T:
        self._writes[write] = None
        try:
            return await write
        finally:
            if ended := self._writes.pop(write):
                ended.set()

    async def await_earlier(self, deadline: float) -> None:
        """Wait for the present writes. A place in their queue is not enough, since one may lose its number later."""
        for write in list(self._writes):
            if write in self._writes:
                ended = self._writes[write] = self._writes[write] or asyncio.Event()
                await wait_until(deadline, ended.wait())
