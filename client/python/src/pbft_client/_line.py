"""What the calls of one client that want or hold one lock have in common. It lives on the loop of the process."""

import asyncio
import math
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ._gate import Gate

_LONGEST_RUN = 5.0  # How long a client may keep taking one lock before it makes way for other clients.
_MAKE_WAY_FOR = 1.0  # How long it then leaves the lock free. Every other client's waiter reads within that time.
_LATELY = 3.0  # How long an answer that shows a holder counts as the reason why a wait has failed.
SILENCE = 10.0  # After this long without an answer, a waiter warns that it could not take the lock over.
_LONGEST_READ = 25.0


class Line:
    def __init__(self) -> None:
        self.front = Gate(lambda: 1)  # The reads of many waiters would delay the holder's own writes.
        self._freed = asyncio.Event()
        self.label = ""  # What the holder calls itself, if that is known.
        self._seen = -math.inf  # When an answer last showed a holder.
        self._warned = False  # Whether a waiter has reported an outage since then.
        self._began = 0.0  # When the client took the lock after it had left it alone for a while.
        self._released = -math.inf

    def note_holder(self, label: str) -> None:
        self.label = label
        self._seen = time.monotonic()
        self._warned = False

    @property
    def read_timeout(self) -> float:
        """A read must end for its error to be reported. Later ones get the time to find that pbft.yaml is outdated."""
        return _LONGEST_READ if self._warned else SILENCE

    def outage_is_news(self, waiting_since: float) -> bool:
        """Report whether a waiter should warn of an outage. This is true only once for each."""
        if self._warned or time.monotonic() - max(self._seen, waiting_since) < SILENCE:
            return False
        self._warned = True
        return True

    def held_lately(self) -> bool:
        return time.monotonic() - self._seen < _LATELY

    def note_taken(self) -> None:
        now = time.monotonic()
        if now - self._released >= _MAKE_WAY_FOR:
            self._began = now

    @contextmanager
    def releasing(self) -> Iterator[None]:
        """Surround the write that frees the lock, and then wake the first waiter."""
        self._released = time.monotonic()  # A waiter may find the lock free before the answer arrives.
        yield
        self._released = time.monotonic()
        self._freed.set()

        # The client refers to a line only weakly, but its next call may continue the run.
        asyncio.get_running_loop().call_later(_MAKE_WAY_FOR, lambda: self)

    async def make_way(self, patience: float) -> None:
        """Leave the lock free for a while if the client has had it for long, using at most half of a call's time.

        Other clients' waiters write nothing, so the client cannot know whether there are any.
        """
        rest = self._released + _MAKE_WAY_FOR - time.monotonic()
        if rest > 0 and self._released - self._began >= _LONGEST_RUN:
            await asyncio.sleep(min(rest, patience / 2))
            self._began = time.monotonic()

    async def pause(self, seconds: float) -> None:
        """Wait for some time, or until the client releases the lock."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._freed.wait()
        self._freed.clear()
