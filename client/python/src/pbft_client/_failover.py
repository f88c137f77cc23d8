"""Tries endpoints in turn until one of them gives a verified answer. All times are in seconds."""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from ._encoding import printable
from ._errors import OutdatedConfigError, RefusedError, UnavailableError, UnknownSignersError
from ._ranking import Ranking
from ._transport import Endpoint, UntrustedError
from ._turns import Turns

_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0
# An attempt is presumed lost after this time, which grows with each failure so that slow links still succeed.
_ATTEMPT_TIMEOUT = 10
_LONGEST_ATTEMPT = 60
_HEDGE_INTERVAL = 0.25
# Unknown signers end a call after this time. They are normal for a moment while the members change.
_OUTDATED_AFTER = 10
_WARNING_INTERVAL = 30
_BUSY_PATIENCE = 3  # An endpoint that is serving other calls gets this much more time.
_RECENT_CALLS = 3  # The cluster counts as slow once this many calls in a row have been slow.

log = logging.getLogger("pbft_client")
T = TypeVar("T")
Attempt = Callable[[Endpoint], Awaitable[T]]


class HedgeBudget:
    """Limits how often a client duplicates attempts that are merely slow, since that makes an overload worse."""

    def __init__(self) -> None:
        self._next = 0.0
        self._recent: deque[float] = deque(maxlen=_RECENT_CALLS)

    def served(self, duration: float) -> None:
        """Record how long a successful attempt took."""
        self._recent.append(duration)

    def stretch(self, patience: float) -> float:
        """Extend a call's patience while even the quickest answers are slow, since no endpoint would do better."""
        quickest = min(self._recent, default=0)
        return max(patience, min(2 * quickest, patience + _BUSY_PATIENCE))

    def take(self, now: float) -> bool:
        if now < self._next:
            return False
        self._next = now + _HEDGE_INTERVAL
        return True


@dataclass
class Plan(Generic[T]):
    endpoints: Callable[[], list[Endpoint]]  # They are in order of preference, and may change during the call.
    attempt: Attempt[T]
    refusals_needed: Callable[[str], float]  # How many endpoints must refuse with a code before the call fails.
    weak_quorum: int  # How many endpoints include a correct one.
    patience: float  # How long an attempt runs alone before the next endpoint is tried as well.
    hedges: HedgeBudget
    ranking: Ranking
    closed: Callable[[], bool]
    turns: Turns | None = None


@dataclass
class _Progress:
    endpoint: Endpoint
    running: asyncio.Task[None] | None = None
    first_tried: float = math.inf
    failures: int = 0
    pause: float = _FIRST_PAUSE
    due: float = 0  # When the next attempt may begin or, while one is running, when it is given up.
    error: Exception | None = None


class Attempts:
    """What has become of one call at each endpoint."""

    def __init__(self) -> None:
        self.known: dict[Endpoint, _Progress] = {}

    @property
    def tried(self) -> set[str]:
        """The names of the endpoints that have been called."""
        return {progress.endpoint.name for progress in self.known.values() if progress.due}

    def too_late(self) -> UnavailableError:
        return UnavailableError("there was no verified answer in time" + _report(list(self.known.values())))


class Failover(Generic[T]):
    """One call. Each endpoint has at most one attempt at a time, and none can keep the others from being tried."""

    def __init__(self, plan: Plan[T], attempts: Attempts | None = None) -> None:
        self._plan = plan
        self._attempts = attempts or Attempts()
        self._next_start = 0.0
        self._next_warning = time.monotonic() + _WARNING_INTERVAL
        self._outdated_since = math.inf
        self._outcome: tuple[T, _Progress] | None = None
        self._wake = asyncio.Event()

    async def run(self, deadline: float) -> T:
        known = self._attempts.known
        try:
            while not self._outcome:
                current = [known.get(e) or known.setdefault(e, _Progress(e)) for e in self._endpoints()]
                self._check_refusals(current)
                self._check_time(current, deadline)
                self._step(current)
                await self._sleep(deadline)
        finally:
            for progress in known.values():
                if progress.running:
                    progress.running.cancel()
                    progress.running = None  # A cycle through the task's traceback would keep its response.

        value, winner = self._outcome
        overtaken = [p.endpoint for p in known.values() if p.first_tried < winner.first_tried]
        for endpoint in overtaken:
            self._plan.ranking.avoid(endpoint)
        if self._plan.turns:
            self._plan.turns.answered([*overtaken, winner.endpoint])
        return value

    def _endpoints(self) -> list[Endpoint]:
        plan = self._plan
        return plan.turns.order(plan.endpoints(), plan.weak_quorum - 1) if plan.turns else plan.endpoints()

    async def _sleep(self, deadline: float) -> None:
        now = time.monotonic()
        pause = min(max(self._next_start - now, _FIRST_PAUSE), _HEDGE_INTERVAL, deadline - now)
        timer = asyncio.get_running_loop().call_later(pause, self._wake.set)
        await self._wake.wait()
        self._wake.clear()
        timer.cancel()

    def _check_time(self, current: list[_Progress], deadline: float) -> None:
        now = time.monotonic()
        if self._plan.closed():
            closed = UnavailableError("the client is closed")
            closed.retryable = False
            raise closed
        strangers = [p for p in current if isinstance(p.error, UnknownSignersError)]
        is_outdated = _count(strangers) >= self._plan.weak_quorum
        self._outdated_since = min(self._outdated_since, now) if is_outdated else math.inf
        if now - self._outdated_since >= _OUTDATED_AFTER:
            raise OutdatedConfigError(
                "the cluster may have been sealed or restored: get the current pbft.yaml from its operators, "
                "and create a new client with it" + _report(current)
            )
        if now >= deadline:
            raise self._attempts.too_late()
        if now >= self._next_warning and deadline == math.inf:
            self._next_warning = now + _WARNING_INTERVAL
            log.warning("still waiting for a verified answer%s", _report(current))

    def _check_refusals(self, current: list[_Progress]) -> None:
        if all(isinstance(progress.error, UntrustedError) for progress in current):
            advice = "for a private authority, name its certificate in SSL_CERT_FILE"
            untrusted = UnavailableError(f"no relay has a trusted certificate ({advice})" + _report(current))
            untrusted.retryable = False
            raise untrusted

        by_code: dict[str, list[_Progress]] = {}
        for progress in current:
            if isinstance(progress.error, RefusedError):
                by_code.setdefault(progress.error.code, []).append(progress)
        for code, same in by_code.items():
            if _count(same) >= self._plan.refusals_needed(code):
                advice = " (check the key's grant, and that pbft.yaml is current)" if code == "UNAUTHENTICATED" else ""
                raise RefusedError(code, "the call was refused" + advice + _report(same))

    def _step(self, current: list[_Progress]) -> None:
        now = time.monotonic()
        if self._next_start and now < self._next_start + _BUSY_PATIENCE:
            if any(p.running and self._plan.ranking.silence(p.endpoint) < self._plan.patience for p in current):
                return
        for progress in sorted((p for p in current if p.due <= now), key=lambda p: p.due):
            # It costs nothing to replace a failed attempt, or to try an endpoint that has become the favourite.
            free = self._next_start == 0 or progress is current[0]
            if progress.running:
                progress.running.cancel()
                self._fail(progress, UnavailableError("it has not answered"))
            elif now >= self._next_start and (free or self._plan.hedges.take(now)):
                self._next_start = now + self._plan.patience
                progress.due = now + min(_ATTEMPT_TIMEOUT * (progress.failures + 1), _LONGEST_ATTEMPT)
                progress.first_tried = min(progress.first_tried, now)
                progress.running = asyncio.create_task(self._work(progress))

    async def _work(self, progress: _Progress) -> None:
        try:
            value = await self._plan.attempt(progress.endpoint)
            self._outcome = self._outcome or (value, progress)
        except Exception as error:  # Whatever one endpoint manages to cause, the others must still be tried.
            self._fail(progress, error)
        self._wake.set()

    def _fail(self, progress: _Progress, error: Exception) -> None:
        detach(error)
        log.info("%s: %r", progress.endpoint.url, error)
        progress.running, progress.error = None, error
        progress.failures += 1
        progress.due = time.monotonic() + progress.pause
        progress.pause = min(2 * progress.pause, _LONGEST_PAUSE)
        self._next_start = 0


def detach(error: Exception) -> None:
    """Drop an error's traceback and causes, which would keep the whole response that has led to it."""
    error.__traceback__ = error.__cause__ = error.__context__ = None


def _count(some: list[_Progress]) -> int:
    """Count endpoints. A replica counts once, even if it has two addresses."""
    return len({p.endpoint.name for p in some})


def _report(current: list[_Progress]) -> str:
    return "".join(f"; {p.endpoint.url}: {printable(str(p.error or 'it has not answered'))}" for p in current if p.due)
