"""The event loop on which all clients of a process do their work, so that their state needs no locks."""

import asyncio
import atexit
import os
import selectors
import socket
import threading
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, TypeVar

from ._handover import Handover

_MAX_SKIPPED_POLLS = 8

T = TypeVar("T")

# Unlike epoll, poll keeps no state in the kernel that a forked child would share with its parent.
if TYPE_CHECKING or hasattr(selectors, "PollSelector"):
    _Poll = selectors.PollSelector
else:
    _Poll = selectors.SelectSelector


class _Selector(_Poll):
    """Holds the lock `busy` except while the loop waits."""

    def __init__(self) -> None:
        super().__init__()
        self.busy = threading.RLock()
        self._skipped = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        # A call takes a dozen turns of the loop, and each poll is a system call that hands the interpreter over too.
        if timeout == 0 and self._skipped < _MAX_SKIPPED_POLLS:
            self._skipped += 1
            return []
        self._skipped = 0

        loop = asyncio.get_running_loop()
        asyncio._set_running_loop(None)  # Under gevent, the program's own code runs on this thread in the meantime.
        self.busy.release()
        try:
            return super().select(timeout)
        finally:
            self.busy.acquire()
            asyncio._set_running_loop(loop)


class Runtime:
    """An event loop with its thread, which does not keep the program from exiting."""

    def __init__(self) -> None:
        selector = _Selector()
        self.pid, self.busy = os.getpid(), selector.busy
        self.loop = asyncio.SelectorEventLoop(selector)
        self.handover = Handover(self.loop)
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self.thread = threading.Thread(target=self._run, name="pbft-client", daemon=True)

    def _run(self) -> None:
        with self.busy:
            self.loop.run_forever()


# The runtimes are found by process id, because some servers fork without calling Python's hooks.
_runtimes: dict[int, Runtime] = {}
_forking = threading.local()


def runtime() -> Runtime:
    """Return the runtime of this process, and start it if necessary."""
    pid = os.getpid()
    if pid not in _runtimes:
        new = Runtime()
        if _runtimes.setdefault(pid, new) is new:
            _abandon_inherited()
            new.thread.start()
        else:
            new.loop.close()
    return _runtimes[pid]


def block(call: Coroutine[Any, Any, T]) -> T:
    """Run a call on the loop of this process, and wait for its result."""
    return runtime().handover.block(call)


def schedule(call: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
    """Like `block`, for a caller that has a loop of its own."""
    return runtime().handover.schedule(call)


def _abandon_inherited() -> None:
    """Close this process's copies of its parent's connections, without writing anything to them."""
    for pid in _runtimes.keys() - {os.getpid()}:
        inherited = _runtimes.pop(pid)
        inherited.loop.set_exception_handler(lambda *_: None)  # Its tasks will never finish.
        with socket.socket() as placeholder:  # gevent aborts if a descriptor that it watches becomes invalid.
            for sock in inherited.sockets:
                if sock.fileno() >= 0:
                    os.dup2(placeholder.fileno(), sock.fileno(), inheritable=False)


def _pause() -> Runtime | None:
    """Wait until this process's loop is idle, and keep it so. Return its runtime if that has succeeded."""
    current = _runtimes.get(os.getpid())
    return current if current and current.busy.acquire(timeout=5) else None


def _before_fork() -> None:
    """Pause the loop, or the child could inherit one of OpenSSL's locks in the locked state."""
    _forking.paused = _pause()


def _after_fork() -> None:
    if _forking.paused:
        _forking.paused.busy.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_abandon_inherited)


class _PauseAtExit:
    """Pauses the loop for good, because OpenSSL frees its tables at exit, which crashes a thread that is inside it."""

    def __del__(self) -> None:
        if not threading.main_thread().is_alive():  # The handlers may also be cleared in a process that goes on.
            _pause()


# The program's own handlers may still use a client, and may run after ours. Python drops the arguments of the handlers
# only when all of them have run.
atexit.register(lambda _: None, _PauseAtExit())


async def in_thread(work: Callable[[], T]) -> T:
    """Run a function that blocks. Unlike asyncio.to_thread, this still works once the main thread has ended."""
    future: Future[T] = Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(future)
