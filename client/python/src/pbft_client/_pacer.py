"""Does the work on chains of proofs in steps, so that a long or invented chain cannot stop the event loop."""

import asyncio
import time
from collections.abc import Callable
from typing import TypeVar

STEP_BYTES = 64 << 10
_STEP_SECONDS = 0.01

T = TypeVar("T")


class Pacer:
    """Runs one step at a time, and rests for as long as it has worked. Each waiting step belongs to an attempt."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._bytes = 0
        self._seconds = 0.0

    async def run(self, size: int, step: Callable[[], T]) -> T:
        """Run a step that reads the given number of bytes."""
        async with self._turn:
            if self._bytes >= STEP_BYTES or self._seconds >= _STEP_SECONDS:
                await asyncio.sleep(self._seconds)
                self._bytes = 0
                self._seconds = 0

            # This clock leaves out the time in which the process was suspended, or other threads were running.
            began = time.thread_time()
            try:
                return step()
            finally:
                self._bytes += size
                self._seconds += time.thread_time() - began
