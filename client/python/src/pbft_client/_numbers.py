"""Chooses the request numbers of one client id."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._errors import UnavailableError


def remaining(deadline: float) -> float:
    """Return the time until a deadline, within the range that locks accept."""
    return min(max(deadline - time.monotonic(), 0), threading.TIMEOUT_MAX)


class Numbers:
    """The numbers of one client id. It is safe for concurrent use.

    Executing a request closes all numbers that are a window or more below its own, so no request may get that far
    ahead of one that is still being sent.
    """

    def __init__(self, window: int) -> None:
        self.stale = True  # Whether the cluster must be asked for its next number before one is chosen.
        self._window = window
        self._changed = threading.Condition()
        self._next = 0
        self._open: set[int] = set()  # The numbers within the window whose outcome is not known yet.
        self._held: list[int] = []  # The numbers that are being sent or wait for their turn.

    @property
    def used(self) -> bool:
        """Whether any number has been chosen."""
        return self._next > 0

    def learn(self, number: int) -> None:
        """Record the next number according to the cluster, in case another program's clock was ahead of ours."""
        with self._changed:
            if number > self._next:
                self._next = number + self._window  # That program may still have a window of requests in flight.
            self.stale = False

    def take(self) -> int:
        """Return an unused number.

        Numbers follow the clock, in microseconds, so that they exceed those of any program that used the id before.
        While a request is unsettled they only count up, because a jump would close its number.
        """
        with self._changed:
            number = self._next if self._open else max(self._next, time.time_ns() // 1000)
            self._open.discard(number - self._window)
            self._open.add(number)
            self._next = number + 1
            return number

    def settle(self, number: int) -> None:
        """Record that a request need not be sent again."""
        with self._changed:
            self._open.discard(number)

    def lose(self, number: int) -> None:
        """Record that another program has used or closed a number."""
        with self._changed:
            self.stale = True
            self._open = {other for other in self._open if other > number}

    @contextmanager
    def hold(self, number: int | None) -> Iterator[int]:
        """Keep other requests from closing the given number, or a new one."""
        with self._changed:
            held = self.take() if number is None else number
            self._held.append(held)
        try:
            yield held
        finally:
            with self._changed:
                self._held.remove(held)
                self._changed.notify_all()

    def await_turn(self, number: int, deadline: float) -> None:
        """Wait until a held number is close enough to the lowest one."""
        with self._changed:
            if not self._changed.wait_for(lambda: number < min(self._held) + self._window, remaining(deadline)):
                raise UnavailableError("earlier requests were still being sent when the time ran out")
