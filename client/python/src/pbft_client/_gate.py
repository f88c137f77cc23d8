"""Makes calls wait for their turn."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, TypeVar

from ._errors import UnavailableError

# A client sends at most this many reads at a time, and as many writes of each id. Each takes a connection.
MAX_IN_FLIGHT = 64
_LEAST_FOR_WAVES = 8
_LONGEST_GATHERING = 0.02

T = TypeVar("T")


def out_of_turn() -> UnavailableError:
    return UnavailableError("earlier calls were still waiting for an answer when the time ran out")


async def wait_until(deadline: float, turn: Awaitable[object]) -> None:
    try:
        async with asyncio.timeout_at(deadline):
            await turn
    except TimeoutError:
        raise out_of_turn() from None


class Gate:
    """A fair semaphore whose limit may change. Its queue holds one entry for each call that the program has made."""

    def __init__(self, limit: Callable[[], int]) -> None:
        self._limit = limit
        self.inside = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    def enter(self, deadline: float) -> AbstractAsyncContextManager[None]:
        return _Visit(self, deadline)

    async def acquire(self, deadline: float) -> None:
        if not self._waiting and self.inside < self._limit():
            self.inside += 1
            return

        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        self._admit()
        try:
            if not turn.done():
                await wait_until(deadline, turn)
        except BaseException:
            if not turn.cancelled():  # It was admitted just as it gave up.
                self.inside -= 1
            self._admit()
            raise

    def release(self) -> None:
        self.inside -= 1
        self._admit()

    def _admit(self) -> None:
        while self._waiting and self.inside < self._limit():
            turn = self._waiting.popleft()
            if not turn.cancelled():
                self.inside += 1
                turn.set_result(None)


class _Visit(NamedTuple):
    """Every call enters a gate, and this costs much less than a generator."""

    gate: Gate
    deadline: float

    def __aenter__(self) -> Coroutine[None, None, None]:
        return self.gate.acquire(self.deadline)

    async def __aexit__(self, *exception: object) -> None:
        self.gate.release()


class Chore:
    """Work that one call does for all. The others then go on together, so that they can share a group."""

    def __init__(self) -> None:
        self._busy = False
        self._done = asyncio.Event()

    async def do(self, needed: Callable[[], bool], work: Callable[[], Awaitable[T]], deadline: float) -> T | None:
        """Return the result of the work, or None if it was not needed after all."""
        while self._busy and needed():
            await wait_until(deadline, self._done.wait())
        if not needed():
            return None

        self._busy = True
        try:
            return await work()
        finally:
            self._busy = False
            self._done.set()
            self._done.clear()


class Waves:
    """Makes a busy client's requests leave together. If they trickled out, each would be ordered in its own batch."""

    def __init__(self) -> None:
        self._size = 0
        self._leave = asyncio.Event()

    async def join(self, in_flight: int) -> None:
        """Wait briefly until half of the requests in flight have gathered."""
        leave = self._leave
        self._size += 1
        if in_flight < _LEAST_FOR_WAVES or 2 * self._size >= in_flight:
            self._release(leave)
        elif self._size == 1:
            asyncio.get_running_loop().call_later(_LONGEST_GATHERING, self._release, leave)
        await leave.wait()

    def _release(self, leave: asyncio.Event) -> None:
        if leave is self._leave:
            leave.set()
            self._size, self._leave = 0, asyncio.Event()
