"""Tries endpoints in turn until one of them gives a verified answer. All times are in seconds."""

import queue
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from ._errors import RefusedError, UnavailableError
from ._transport import Cancellation, Endpoint, printable

_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0
# An attempt is presumed lost after this time, which grows with each failure so that slow links still succeed.
_ATTEMPT_TIMEOUT = 10
_LONGEST_ATTEMPT = 60
_HEDGE_INTERVAL = 0.25

T = TypeVar("T")
Attempt = Callable[[Endpoint, Cancellation], T]


class HedgeBudget:
    """Limits how often a client duplicates attempts that are merely slow, since that makes an overload worse."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._next = 0.0

    def take(self, now: float) -> bool:
        with self._lock:
            if now < self._next:
                return False
            self._next = now + _HEDGE_INTERVAL
            return True


@dataclass
class _Progress:
    endpoint: Endpoint
    running: Cancellation | None = None
    failures: int = 0
    pause: float = _FIRST_PAUSE
    due: float = 0  # When the next attempt may begin or, while one is running, when it is given up.
    error: Exception | None = None


class Failover(Generic[T]):
    """One call. Each endpoint has at most one attempt at a time, and none can keep the others from being tried.

    Args:
        endpoints: Returns the endpoints in order of preference. They may change during the call.
        attempt: Makes one attempt, on a thread of its own.
        refusals_needed: Returns how many endpoints must refuse with a code before the call fails.
        patience: How long an attempt runs alone before the next endpoint is tried as well.
        hedges: The budget for such additional attempts, which all calls share.
    """

    def __init__(
        self,
        endpoints: Callable[[], list[Endpoint]],
        attempt: Attempt[T],
        refusals_needed: Callable[[str], float],
        patience: float,
        hedges: HedgeBudget,
    ) -> None:
        self._endpoints = endpoints
        self._attempt = attempt
        self._refusals_needed = refusals_needed
        self._patience = patience
        self._hedges = hedges
        self._next_start = 0.0
        self._finished: queue.SimpleQueue[tuple[_Progress, T | Exception]] = queue.SimpleQueue()

    def run(self, deadline: float, closed: threading.Event) -> tuple[T, Endpoint]:
        known: dict[Endpoint, _Progress] = {}
        try:
            while True:
                current = [known.setdefault(endpoint, _Progress(endpoint)) for endpoint in self._endpoints()]
                self._check_refusals(current)
                if closed.is_set():
                    raise UnavailableError("the client is closed")
                if time.monotonic() >= deadline:
                    raise UnavailableError("there was no verified answer in time" + _report(current))
                self._step(current)
                try:
                    progress, outcome = self._finished.get(timeout=_FIRST_PAUSE)
                except queue.Empty:
                    continue
                progress.running = None
                if not isinstance(outcome, Exception):
                    return outcome, progress.endpoint
                self._fail(progress, outcome)
        finally:
            for progress in known.values():
                if progress.running:
                    progress.running.cancel()

    def _check_refusals(self, current: list[_Progress]) -> None:
        by_code: dict[str, list[_Progress]] = {}
        for progress in current:
            if isinstance(progress.error, RefusedError):
                by_code.setdefault(progress.error.code, []).append(progress)
        for code, same in by_code.items():
            # A replica counts once, even if it has two addresses.
            if len({p.endpoint.key or p.endpoint.url for p in same}) >= self._refusals_needed(code):
                raise RefusedError(code, "the call was refused" + _report(same))

    def _step(self, current: list[_Progress]) -> None:
        now = time.monotonic()
        for progress in sorted((p for p in current if p.due <= now), key=lambda p: p.due):
            # It costs nothing to replace a failed attempt, or to try an endpoint that has become the favourite.
            free = self._next_start == 0 or progress is current[0]
            if progress.running:
                progress.running.cancel()
            elif now >= self._next_start and (free or self._hedges.take(now)):
                self._next_start = now + self._patience
                progress.due = now + min(_ATTEMPT_TIMEOUT * (progress.failures + 1), _LONGEST_ATTEMPT)
                progress.running = Cancellation()
                threading.Thread(target=self._work, args=(progress, progress.running), daemon=True).start()

    def _work(self, progress: _Progress, cancellation: Cancellation) -> None:
        try:
            self._finished.put((progress, self._attempt(progress.endpoint, cancellation)))
        except Exception as error:  # Whatever one endpoint manages to cause, the others must still be tried.
            self._finished.put((progress, error))

    def _fail(self, progress: _Progress, error: Exception) -> None:
        progress.error = error
        progress.failures += 1
        progress.due = time.monotonic() + progress.pause
        progress.pause = min(2 * progress.pause, _LONGEST_PAUSE)
        self._next_start = 0


def _report(current: list[_Progress]) -> str:
    return "".join(f"; {p.endpoint.url}: {printable(str(p.error or 'it has not answered'))}" for p in current if p.due)
