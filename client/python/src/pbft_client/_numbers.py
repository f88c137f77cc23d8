"""Chooses the request numbers of a client id that any number of processes may share (docs/internals/client.md)."""

import asyncio
import bisect
import math
import secrets
import time
from contextlib import AbstractContextManager
from typing import NamedTuple

from ._gate import MAX_IN_FLIGHT, Gate, wait_until

# A new id begins at the time in microseconds, rounded down to about an hour so that all processes begin together.
_FIRST_SPAN = 1 << 32
_LEAST_FROM_CLOCK = 1 << 49  # Lower numbers were chosen by a caller.
_FIRST_STEP = 16
# Each success allows one more single write, so processes that start together meet before they are busy.
_FIRST_ROOM = 4
_RENEWALS_SHARE = 8  # One in this many numbers of the window is left to the renewals of locks.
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

    def __init__(self, window: int, first: int = 0) -> None:
        self.used = False  # Whether any number has been chosen.
        self.shared = False  # Whether another process has been seen to use the id.
        self._window = window
        self._reserved = window // _RENEWALS_SHARE
        self._next = first
        self._open = 0  # The numbers below this are closed, so there is no need to protect them.
        self._step = 1.0
        self._room = _FIRST_ROOM
        self._heard = -math.inf
        self._held: list[int] = []  # The numbers that are being sent or wait for their turn, in ascending order.
        self._line = Gate(lambda: 1)
        self._freed = asyncio.Event()

    @property
    def stale(self) -> bool:
        """Whether the id's next number has not been heard of lately."""
        return abs(time.time() - self._heard) > (_LIFETIME_SHARED if self.shared else _LIFETIME_ALONE)

    @property
    def undisturbed(self) -> bool:
        """Whether nothing suggests that another process uses the id, so that even a stale number is worth a try."""
        return not self.shared and self._heard > -math.inf

    def room(self, grouped: bool) -> int:
        """Return how many writes may be in flight. Processes that often collide leave room for each other."""
        room = int(self._window / 2 / self._step)
        return max(1, room if grouped else min(room, self._room))

    def forget_others(self) -> None:
        """Begin anew, because the processes that once used the id may have left it."""
        self.shared = False
        self._step = 1.0

    def learn(self, following: int) -> None:
        """Record the id's next number according to a verified answer."""
        self._open = max(self._open, following - self._window)
        self._wake()

        if following < _LEAST_FROM_CLOCK:
            following = self._next or time.time_ns() // 1000 // _FIRST_SPAN * _FIRST_SPAN
        self._next, self._heard = max(self._next, following), time.time()

    def take(self, losses: int = 0) -> int:
        """Return a number for an operation that has already lost the given count of numbers."""
        return self._take(self._gap(losses))

    async def take_in_turn(self, losses: int, deadline: float) -> int:
        """Like `take`, but wait rather than use the end of the window, which a slow write may keep from moving."""
        gap = self._gap(losses)
        if self._line.inside or not self._fits(gap):
            async with self._line.enter(deadline):
                while not self._fits(gap):
                    await wait_until(deadline, self._freed.wait())
        return self._take(gap)

    def take_for_renewal(self, losses: int) -> int:
        """Like `take`, but use the end of the window sparingly."""
        return self._take(int(min(self._gap(losses), max(0, self._end - self._next) / _RENEWALS_SHARE)))

    def _gap(self, losses: int) -> int:
        step = int(self._step) if self.used else _FIRST_STEP
        if losses > _PATIENT_LOSSES:  # A distant process would otherwise never catch up with a near, busy one.
            step += self._window // 8 << min(losses - _PATIENT_LOSSES, 9)
        return secrets.randbelow(step) if step > 1 else 0  # Even one choice would cost a system call.

    def _fits(self, gap: int) -> bool:
        return gap < self._end - self._reserved - self._next

    def _take(self, gap: int) -> int:
        number = self._next + gap
        self._next, self.used = number + 1, True
        return number

    @property
    def _end(self) -> float:
        """The lowest number that would close a held one."""
        lowest = bisect.bisect_left(self._held, self._open)
        return self._held[lowest] + self._window if lowest < len(self._held) else math.inf

    def succeed(self, number: int, hint: int) -> None:
        """Record an executed request. The hint is one endpoint's claim of the next number, so it cannot lead far."""
        self._step = max(1, self._step * _DECAY)
        self._room = min(self._room + 1, MAX_IN_FLIGHT)
        if hint > max(self._next, number + self._window // 4):
            self._heard = -math.inf
        elif number < self._next and not self.stale and (hint or not self.shared):
            self._heard = time.time()
            if hint > self._next:
                self.learn(int(min(hint, self._end - self._reserved)))

    def lose(self, collided: bool) -> None:
        """Record that another process has used a number, or has closed it."""
        self._heard, self.shared = -math.inf, True
        if collided:
            self._step = max(1, min(max(2 * self._step, _FIRST_STEP), self._window / 4))

    def hold(self, number: int) -> AbstractContextManager[None]:
        """Keep this process's other requests from closing a number."""
        return _Hold(self, number)

    async def await_turn(self, number: int, deadline: float) -> None:
        """Wait until a held number is close enough to the lowest one."""
        while number >= self._end:
            await wait_until(deadline, self._freed.wait())

    def _wake(self) -> None:
        """Have the waiting requests look again, because the end of the window may have moved."""
        self._freed.set()
        self._freed.clear()


class _Hold(NamedTuple):
    """Every write holds a number, and this costs much less than a generator."""

    numbers: Numbers
    number: int

    def __enter__(self) -> None:
        bisect.insort(self.numbers._held, self.number)

    def __exit__(self, *exception: object) -> None:
        self.numbers._held.remove(self.number)
        self.numbers._wake()
