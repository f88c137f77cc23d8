"""Measures time in a way that notices when the machine has slept."""

import time


class Stopwatch:
    def __init__(self) -> None:
        self._monotonic = time.monotonic()
        self._wall = time.time()

    def age(self) -> float:
        """The monotonic clock may stand still while the machine sleeps, and the wall clock may be set back."""
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)
