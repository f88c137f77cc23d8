"""Chooses the request numbers of a client id that any number of processes may share (docs/internals/client.md)."""

import asyncio
import bisect
import math
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._gate import MAX_IN_FLIGHT, wait_until

# A new id begins at the time in microseconds, rounded down to about an hour so that all processes begin together.
_FIRST_SPAN = 1 << 32
_LEAST_FROM_CLOCK = 1 << 49  # Lower numbers were chosen by a caller.
_FIRST_STEP = 16
_FIRST_ROOM = 4  # Each success adds one, so processes that start together notice each other before they are busy.
# Each collision doubles the step, and each success multiplies it by this, so about one request in 15 collides.
_DECAY = 0.95
_PATIENT_LOSSES = 3  # An operation that has lost more numbers than this aims ahead of the other processes.
# These say for how many seconds the id's highest number counts as known.
_LIFETIME_ALONE = 5
_LIFETIME_SHARED = 1


class Numbers:
    """The numbers of one client id. They affect only how often a request must be repeated, never its safety.

    Executing a request closes all numbers that are a window or more below its own. So each number is only a small,
    random step above the highest one known, and no request may get a window ahead of one that is still being sent.
    """

    def __init__(self, window: int) -> None:
        self.used = False  # Whether any number has been chosen.
        self.shared = False  # Whether another process has been seen to use the id.
        self._window = window
        self._next = 0
        self._step = 1.0
        self._room = _FIRST_ROOM
        self._heard = -math.inf
        self._held: list[int] = []  # The numbers that are being sent or wait for their turn, in ascending order.
        self._turns: dict[int, asyncio.Event] = {}

    @property
    def stale(self) -> bool:
        """Whether the cluster must be asked for the id's next number before one is chosen."""
        return abs(time.time() - self._heard) > (_LIFETIME_SHARED if self.shared else _LIFETIME_ALONE)

    def room(self, limit: int = MAX_IN_FLIGHT) -> int:
        """Return how many requests may be in flight. Processes that often collide leave room for each other."""
        return max(1, min(self._room, limit, int(self._window / 2 / self._step)))

    def learn(self, following: int) -> None:
        """Record the id's next number according to a verified answer."""
        if following < _LEAST_FROM_CLOCK:
            following = self._next or time.time_ns() // 1000 // _FIRST_SPAN * _FIRST_SPAN
        self._next, self._heard = max(self._next, following), time.time()

    def take(self, losses: int = 0) -> int:
        """Return a number for an operation that has already lost the given count of numbers."""
        step = int(self._step) if self.used else _FIRST_STEP
        if losses > _PATIENT_LOSSES:  # A distant process would otherwise never catch up with a near, busy one.
            step += self._window // 8 << min(losses - _PATIENT_LOSSES, 9)
        number = self._next + secrets.randbelow(step)
        self._next, self.used = number + 1, True
        return number

    def succeed(self, number: int, hint: int) -> None:
        """Record an executed request. The hint is one endpoint's claim of the next number, so it cannot lead far."""
        self._step = max(1, self._step * _DECAY)
        self._room = min(self._room + 1, self._window)
        if hint > max(self._next, number + self._window // 4):
            self._heard = -math.inf
        elif number < self._next and not self.stale and (hint or not self.shared):
            self.learn(hint)

    def lose(self, collided: bool) -> None:
        """Record that another process has used a number, or has closed it."""
        self._heard, self.shared = -math.inf, True
        if collided:
            self._step = max(1, min(max(2 * self._step, _FIRST_STEP), self._window / 4))

    @contextmanager
    def hold(self, number: int) -> Iterator[None]:
        """Keep this process's other requests from closing a number."""
        bisect.insort(self._held, number)
        try:
            yield
        finally:
            self._held.remove(number)
            limit = self._held[0] + self._window if self._held else math.inf
            for ready in [waiting for waiting in self._turns if waiting < limit]:
                self._turns.pop(ready).set()

    async def await_turn(self, number: int, deadline: float) -> None:
        """Wait until a held number is close enough to the lowest one."""
        while number >= self._held[0] + self._window:
            await wait_until(deadline, self._turns.setdefault(number, asyncio.Event()).wait())
