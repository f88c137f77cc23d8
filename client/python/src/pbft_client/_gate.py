"""Makes calls wait for their turn."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from ._errors import UnavailableError

# A client sends at most this many reads at a time, and as many writes of each id. Each takes a connection.
MAX_IN_FLIGHT = 64


async def wait_until(deadline: float, turn: Awaitable[object]) -> None:
    try:
        async with asyncio.timeout_at(deadline):
            await turn
    except TimeoutError:
        raise UnavailableError("earlier calls were still waiting for an answer when the time ran out") from None


class Gate:
    """A fair semaphore whose limit may change. Its queue holds one entry for each call that the program has made."""

    def __init__(self, limit: Callable[[], int]) -> None:
        self._limit = limit
        self._inside = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    @asynccontextmanager
    async def enter(self, deadline: float) -> AsyncIterator[None]:
        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        self._admit()
        try:
            if not turn.done():
                await wait_until(deadline, turn)
            yield
        finally:
            if not turn.cancelled():
                self._inside -= 1
            self._admit()

    def _admit(self) -> None:
        while self._waiting and self._inside < self._limit():
            turn = self._waiting.popleft()
            if not turn.cancelled():
                self._inside += 1
                turn.set_result(None)
