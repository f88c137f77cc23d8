"""Hands calls to the loop of the process, and their results back.

asyncio.run_coroutine_threadsafe would wake a loop for each call and each result, which costs more than a shared get.
"""

import asyncio
import contextvars
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class _Round:
    begun = False


class _Job(Generic[T]):
    task: asyncio.Task[T] | None = None

    def __init__(self, call: Coroutine[Any, Any, T], finish: Callable[[asyncio.Task[T]], None]) -> None:
        self._call = call
        self._finish = finish
        self._context = contextvars.copy_context()

    def start(self) -> None:
        self.task = asyncio.create_task(self._call, context=self._context)
        self.task.add_done_callback(self._end)

    def cancel(self) -> None:
        if self.task:
            self.task.cancel()

    def _end(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()  # Otherwise asyncio would log the error of a call whose caller has left.
        self._finish(task)


class Handover:
    """The way into one loop. Its queues have at most two entries for each call that the program has made."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._inbox: deque[Callable[[], None]] = deque()
        self._round: _Round | None = None
        self._outbox: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Task[Any], asyncio.Future[Any]]]] = {}

    def block(self, call: Coroutine[Any, Any, T]) -> T:
        running = threading.Lock()
        running.acquire()
        job = _Job(call, lambda _: running.release())
        try:
            self._post(job.start)
            running.acquire()
        except BaseException:  # The wait has been interrupted.
            self._post(job.cancel)
            raise

        assert job.task
        return job.task.result()

    def schedule(self, call: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        job = _Job(call, partial(self._send_back, future))
        future.add_done_callback(lambda done: self._post(job.cancel) if done.cancelled() else None)
        self._post(job.start)
        return future

    def _post(self, callback: Callable[[], None]) -> None:
        """Have the loop run a callback. Any thread may call this, and may be interrupted at any point."""
        self._inbox.append(callback)
        latest = self._round
        if not latest or latest.begun:
            following = _Round()
            self._loop.call_soon_threadsafe(self._drain, following)
            self._round = following  # Only now may other threads rely on it.

    def _drain(self, current: _Round) -> None:
        current.begun = True
        while self._inbox:
            self._inbox.popleft()()

    def _send_back(self, future: asyncio.Future[T], task: asyncio.Task[T]) -> None:
        if not self._outbox:
            self._loop.call_soon(self._flush)
        self._outbox.setdefault(future.get_loop(), []).append((task, future))

    def _flush(self) -> None:
        outbox, self._outbox = self._outbox, {}
        for loop, finished in outbox.items():
            with suppress(RuntimeError):  # The caller's loop has been closed.
                loop.call_soon_threadsafe(_conclude, finished)


def _conclude(finished: list[tuple[asyncio.Task[Any], asyncio.Future[Any]]]) -> None:
    for task, future in finished:
        if task.cancelled():
            future.cancel()
        elif error := task.exception():
            if not future.done():
                future.set_exception(error)
        elif not future.done():
            future.set_result(task.result())
