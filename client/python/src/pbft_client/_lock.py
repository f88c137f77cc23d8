"""The locks that the public clients return."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from typing import Any, NoReturn

from ._errors import ConfigError, LockLostError
from ._holder import Holder
from ._runtime import block, schedule

# This turns a call's timeout into a deadline. As a method of the client, it also keeps that from being collected.
_Deadline = Callable[[float | None], float]

_AGAIN = "call the client's method lock again for each with statement"


class _BaseLock:
    _holder: Holder
    _deadline: _Deadline
    _entered: threading.Lock  # The first with statement takes it for good, so that only one thread can be the first.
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

    def _attach(self, holder: Holder, deadline: _Deadline, on_end: Callable[[], None]) -> None:
        self._holder = holder
        self._deadline = deadline
        self._entered = threading.Lock()
        holder.on_end = on_end
        holder.client = deadline

    def _check_entry(self) -> None:
        """Refuse a `with` statement that the lock would not protect. Unlike other locks, it cannot be taken again."""
        name = self._holder.name
        if self._released or not self._entered.acquire(blocking=False):
            raise ConfigError(f"this object for the lock {name} has already been entered or released: {_AGAIN}")
        if not self.held():
            raise LockLostError(f"the lock {name} is no longer held, so call lock again: {self._holder.loss}")

    def _check_exit(self, was_held: bool, exception: tuple[object, ...]) -> None:
        """Report a loss at the end of a `with` statement, unless that would hide another exception."""
        if not was_held and all(part is None for part in exception):
            problem = f"the lock {self._holder.name} may have been lost before the end of the with statement"
            raise LockLostError(f"{problem}: {self._holder.loss}")


class Lock(_BaseLock):
    """A lock that `Client.lock` has taken. It renews itself until it is released or lost.

    A process can be paused just after it has checked the lock. Send `fence` with whatever the lock protects, so that
    the receiver can refuse a former holder. A forked child does not hold its parent's lock.

    A `with` statement releases the lock, and raises a LockLostError if it was not held to the end. The object
    serves only one such statement, so each thread that needs the lock must call `Client.lock` itself.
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
        self._check_entry()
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
        self._check_entry()
        return self

    async def __aexit__(self, *exception: object) -> None:
        if not self._released:
            self._check_exit(await self.release(), exception)


def take_lock(holder: Holder, wait: bool, until: float, deadline: _Deadline) -> Lock:
    lock = Lock()
    lock._lost = threading.Event()
    lock._attach(holder, deadline, lock._lost.set)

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
    lock._lost = lost
    lock._attach(holder, deadline, announce)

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
        if inspect.getcoroutinestate(self._taking) != inspect.CORO_CREATED:
            raise ConfigError(f"this result of lock has already been awaited or entered: {_AGAIN}")
        return self._taking.__await__()

    def __bool__(self) -> NoReturn:
        """Without this, `if client.lock(key, wait=False):` would run its body, although nothing has been taken."""
        raise TypeError("the lock has not been taken yet: await the result of lock, or use it with async with")

    async def __aenter__(self) -> AsyncLock:
        self._lock = await self
        return await self._lock.__aenter__()

    async def __aexit__(self, *exception: object) -> None:
        await self._lock.__aexit__(*exception)
