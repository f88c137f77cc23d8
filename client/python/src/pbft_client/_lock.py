"""The locks that the public clients return."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from typing import Any

from ._errors import LockLostError
from ._holder import Holder
from ._runtime import block, schedule

# This turns a call's timeout into a deadline. As a method of the client, it also keeps that from being collected.
_Deadline = Callable[[float | None], float]


class _BaseLock:
    _holder: Holder
    _deadline: _Deadline
    _released = False

    @property
    def fence(self) -> int:
        """The fencing number, which is higher than that of every earlier holder."""
        return self._holder.fence

    @property
    def token(self) -> str:
        """The value of the lock's key. As a condition of `atomic`, it makes a write depend on the lock."""
        return self._holder.token

    def held(self) -> bool:
        """Read the clock, and report whether the lock is still held. Once this is false, it stays so."""
        return self._holder.held()

    def _check_exit(self, was_held: bool, exception: tuple[object, ...]) -> None:
        """Report a loss at the end of a `with` statement, unless that would hide another exception."""
        if not was_held and all(part is None for part in exception):
            raise LockLostError(f"the lock {self._holder.name} may have been lost before the end of the with statement")


class Lock(_BaseLock):
    """A lock that `Client.lock` has taken. It renews itself until it is released or lost. Threads may share it.

    A process can be paused just after it has checked the lock. Send `fence` with whatever the lock protects, so that
    the receiver can refuse a former holder. A forked child does not hold its parent's lock.

    A `with` statement releases the lock, and raises a LockLostError if it was not held to the end.
    """

    _lost: threading.Event

    @property
    def lost(self) -> threading.Event:
        """An event that is set as soon as the lock may be lost, or is released."""
        self.held()
        return self._lost

    def release(self, *, timeout: float | None = None) -> bool:
        """Free the lock if it is still this holder's, and report whether it was held until now.

        If the cluster cannot be reached, the lock expires by itself, so that is no error.
        """
        deadline = self._deadline(timeout)
        self._released = True
        return block(self._holder.release(deadline))

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, *exception: object) -> None:
        if not self._released:
            self._check_exit(self.release(), exception)


class AsyncLock(_BaseLock):
    """The same as `Lock`, for asyncio. It is renewed on another thread, even while the caller's loop is blocked."""

    _lost: asyncio.Event

    @property
    def lost(self) -> asyncio.Event:
        """See `Lock.lost`. The event belongs to the loop that has taken the lock."""
        if not self.held():
            self._lost.set()
        return self._lost

    async def release(self, *, timeout: float | None = None) -> bool:
        """See `Lock.release`. Cancelling this call only ends the wait."""
        deadline = self._deadline(timeout)
        self._released = True
        return await asyncio.shield(schedule(self._holder.release(deadline)))

    async def __aenter__(self) -> AsyncLock:
        return self

    async def __aexit__(self, *exception: object) -> None:
        if not self._released:
            self._check_exit(await self.release(), exception)


def take_lock(holder: Holder, wait: bool, until: float, deadline: _Deadline) -> Lock:
    lock = Lock()
    lock._holder = holder
    lock._deadline = deadline
    lock._lost = threading.Event()
    holder.on_end = lock._lost.set

    try:
        block(holder.acquire(wait, until))
    except BaseException:  # Even an interruption may have come just after the lock was taken.
        block(holder.abandon())
        raise
    return lock


async def take_async_lock(holder: Holder, wait: bool, until: float, deadline: _Deadline) -> AsyncLock:
    loop = asyncio.get_running_loop()
    lost = asyncio.Event()

    def announce() -> None:
        with suppress(RuntimeError):  # The loop has been closed.
            loop.call_soon_threadsafe(lost.set)

    lock = AsyncLock()
    lock._holder = holder
    lock._deadline = deadline
    lock._lost = lost
    holder.on_end = announce

    try:
        await schedule(holder.acquire(wait, until))
    except BaseException:  # Even a cancellation may have come just after the lock was taken.
        await asyncio.shield(schedule(holder.abandon()))
        raise
    return lock


class PendingLock(Coroutine[Any, Any, AsyncLock]):
    """The coroutine that takes an AsyncLock, which `async with` accepts too."""

    def __init__(self, taking: Coroutine[Any, Any, AsyncLock]) -> None:
        self._taking = taking

    def send(self, value: Any) -> Any:
        return self._taking.send(value)

    def throw(self, *exception: Any) -> Any:
        return self._taking.throw(*exception)

    def close(self) -> None:
        self._taking.close()

    def __await__(self) -> Generator[Any, None, AsyncLock]:
        return self._taking.__await__()

    async def __aenter__(self) -> AsyncLock:
        self._lock = await self._taking
        return self._lock

    async def __aexit__(self, *exception: object) -> None:
        await self._lock.__aexit__(*exception)
