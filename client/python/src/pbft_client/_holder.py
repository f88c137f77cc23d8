"""Takes, renews and releases a lock by the recipe in docs/kv.md#locks. Its coroutines run on the process's loop."""

import asyncio
import logging
import math
import os
import random
import re
import secrets
import time
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, nullcontext
from typing import Any

from ._atomic import AtomicResult, Condition, Step, encode_seconds
from ._calls import Calls
from ._encoding import printable
from ._errors import (
    ApplicationError,
    ConditionError,
    ConfigError,
    LockedError,
    PbftError,
    UnavailableError,
    UnknownOutcomeError,
)
from ._kv import decode_key, encode_key, has_old_rules
from ._line import SILENCE, Line
from ._phrases import REFUSED_STEP
from ._places import Place
from ._stopwatch import Stopwatch

_NOT_OURS = "has expired, or somebody has deleted or overwritten it"
_MAX_KEY = 256  # A key that expires can be no longer.
_EARLY_TIMERS = 0.25  # A faulty primary can set the agreed time this far ahead.
_LABEL = re.compile(rb"([A-Za-z0-9._@/-]{1,64}):")  # Whoever may write the key chooses it, so it is only a claim.

# The safe time is what the margin leaves of the time to live. A renewal has two thirds of it, and even the shortest
# must leave room for a change of primary.
_DEFAULT_SAFE_TIME = 22.75
_MIN_SAFE_TIME = 7.25

_POLL_PAUSE = 0.35  # Up to as much again is added at random, so that waiters rarely find the lock free together.
_CLOCK_CHECK = 0.1  # A timer alone would be late after the machine has slept.
_RENEWAL_PAUSE = 0.5
_RELEASE_GRACE = 2.0  # How long a caller that does not have the lock still waits for a release.

log = logging.getLogger("pbft_client")

_tasks: set[asyncio.Task[Any]] = set()  # The loop does not keep its tasks alive.


def _spawn(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


def _label_of(client_id: str) -> str:
    return re.sub(r"[^A-Za-z0-9._@/-]", "_", client_id)[:64]


class Holder:
    """One call that wants a lock, and then has it. Any thread may call `held`."""

    _line: Line

    def __init__(
        self, calls: Calls, client_id: str, key: str | bytes, ttl_seconds: float | None, counter: str | bytes | None
    ) -> None:
        config = calls.cluster.config
        if config.state_machine not in ("", "kv"):
            raise ConfigError(
                f"a lock needs the application kv, but the cluster runs {printable(config.state_machine)!r}: "
                'create another cluster with "pbftd init DIR --app kv"'
            )
        calls.writer()  # A client without a key should not learn that only after a long wait.

        self._key = encode_key(key)
        self._counter = self._key + b"/fence" if counter is None else encode_key(counter)
        if len(self._key) > _MAX_KEY:
            raise ConfigError(f"the key of a lock must have at most {_MAX_KEY} bytes, got {len(self._key)}")
        if self._counter == self._key:
            raise ConfigError("the counter of a lock must be another key")

        # A faulty primary can backdate the write from the slowest correct clock, and expire the key by the fastest.
        margin = 2 * config.max_drift + config.view_change_timeout + _EARLY_TIMERS
        least = round(margin + _MIN_SAFE_TIME, 6)
        if ttl_seconds is None:
            ttl_seconds = margin + _DEFAULT_SAFE_TIME
        encode_seconds(ttl_seconds)
        if ttl_seconds < least:
            raise ConfigError(
                f"the ttl_seconds of a lock must be at least {least:.10g}, got {ttl_seconds:.10g}: a faulty primary "
                f"can shorten it by {margin:.10g} s, which is 2 * max_drift + view_change_timeout + 250 ms"
            )

        self._calls = calls
        self._pid = os.getpid()
        self.name = repr(printable(decode_key(self._key)))
        self._ttl = ttl_seconds
        self._safe = ttl_seconds - margin  # The key certainly lasts this long after a write was first sent.

        # A write that has been given up on can still take the lock at any time. Its token is known by this prefix,
        # which needs its random part, because other processes have the same label.
        self._prefix = f"{_label_of(client_id)}:{secrets.token_hex(8)}-"
        self._claim: str | None = None  # The latest token that the key may hold.

        self.token = ""
        self.fence = 0
        self.on_end: Callable[[], None] = lambda: None  # It may be called from any thread, and more than once.
        self.client: object = None  # A client that nothing refers to is closed, which would end the renewals.
        self.loss = ""  # Why the lock has ended, if that was not by its release.
        self._sent = Stopwatch()
        self._failure: PbftError | None = None  # Why the renewals have begun to fail.
        self._ended = False
        self._disproved = False  # Whether the cluster has said that the key no longer holds the token.

    def held(self) -> bool:
        if os.getpid() != self._pid:  # A forked child would not notice that its parent releases the lock.
            self._end("it belongs to the process from which this one was forked")
        elif self._calls.cluster.closed:
            self._end("its client is closed")
        elif not self._ended and self._sent.age() >= self._safe:
            self._end(f"it was not renewed within {self._safe:g} s" + (f": {self._failure}" if self._failure else ""))
            log.warning("the lock %s may have been lost: %s", self.name, self.loss)
        return not self._ended

    def _end(self, loss: str = "") -> None:
        self.loss = self.loss or loss
        self._ended = True
        self.on_end()

    async def acquire(self, wait: bool, deadline: float) -> None:
        """Take the lock, and keep renewing it. After any exception, the caller must call `release`."""
        self._line = self._calls.lock_lines.setdefault(self._key, Line())
        if wait:
            await self._queue(deadline)
        else:
            await self._try(deadline, deadline)
        _spawn(self._watch(_spawn(self._keep())))

    async def _queue(self, deadline: float) -> None:
        """Wait behind the client's other waiters, and then for the lock."""
        async with AsyncExitStack() as turn:
            try:
                await turn.enter_async_context(self._line.front.enter(deadline))
            except PbftError:
                unknown = UnavailableError(f"the cluster has not said in time whether the lock {self.name} is free")
                raise self._give_up(unknown) from None
            await self._wait(deadline)

    async def _wait(self, deadline: float) -> None:
        """Try until the lock is taken, or until trying again is of no use."""
        began = time.monotonic()
        while True:
            await self._line.make_way(deadline - time.monotonic())
            try:
                return await self._try(min(deadline, time.monotonic() + self._line.read_timeout), deadline)
            except PbftError as error:
                is_gone = isinstance(error, UnknownOutcomeError) and error.executed
                if not (error.retryable or is_gone):
                    raise
                failure = error

            if self._line.outage_is_news(began):
                log.warning("no quorum has served the waiter for the lock %s for %g s: %s", self.name, SILENCE, failure)
            await self._line.pause(min(_POLL_PAUSE * (1 + random.random()), deadline - time.monotonic()))
            if time.monotonic() >= deadline:
                raise self._give_up(failure)

    def _give_up(self, otherwise: PbftError) -> PbftError:
        """Return the error for a wait whose time is up. It blames a holder if there has been one lately."""
        return self._locked() if self._line.held_lately() and not self._claim else otherwise

    def _locked(self) -> LockedError:
        label = f', and calls itself "{self._line.label}"' if self._line.label else ""
        return LockedError(f"somebody else holds the lock {self.name}{label}")

    def _note_holder(self, token: bytes) -> None:
        labelled = _LABEL.match(token)
        self._line.note_holder(labelled[1].decode() if labelled else "")

    async def _try(self, read_deadline: float, deadline: float) -> None:
        """Take the lock if a read shows that it is free."""
        (holder,) = (await self._calls.atomic([{"op": "get", "key": self._key}], (), None, read_deadline)).values
        if holder is not None and not holder.startswith(self._prefix.encode()):
            self._note_holder(holder)
            raise self._locked()

        try:
            if holder is not None:
                await self._write_if(holder, {"op": "delete", "key": self._key}, deadline)
            await self._take(deadline)
        except ConditionError:
            self._note_holder(b"")  # The refusal does not show the rival's token.
            raise self._locked() from None

    async def _take(self, deadline: float) -> None:
        """Make one attempt with a fresh token."""
        earlier = self._claim
        token = self._claim = self._prefix + secrets.token_hex(16)

        # A slower write would leave the holder too little time for its first renewal.
        limit = self._safe / 2
        sent = Stopwatch()
        try:
            result = await self._create(token, min(deadline, time.monotonic() + limit))
        except PbftError as error:
            if not isinstance(error, UnknownOutcomeError):
                self._claim = earlier
            raise
        if sent.age() > limit:
            raise UnavailableError(f"taking the lock {self.name} took more than {limit:g} s, so it was given up")

        self._note_holder(token.encode())
        self._line.note_taken()
        self.token = token
        self.fence = int(result.values[1] or b"")
        self._sent = sent

    async def _create(self, token: str, deadline: float) -> AtomicResult:
        """Create the key, and count the fencing number from the floor if the cluster has one."""
        count: Step = {"op": "add", "key": self._counter, "amount": 1}
        floored = count.copy()
        floored["from_floor"] = True
        free: Condition = {"key": self._key, "exists": False}
        try:
            return await self._write([self._put(token), floored], free, deadline)
        except ApplicationError as error:
            # Only this answer shows that there is no floor, and only for now, since the rules may be raised any time.
            if not has_old_rules(error.outcome):
                raise
        return await self._write([self._put(token), count], free, deadline)

    def _put(self, token: str) -> Step:
        return {"op": "put", "key": self._key, "value": token, "ttl_seconds": self._ttl}

    async def _write_if(self, token: str | bytes, step: Step, deadline: float, place: Place = Place.IN_TURN) -> None:
        """Run a step if the key holds a token, and otherwise raise a ConditionError."""
        await self._write([step], {"key": self._key, "value": token}, deadline, place)

    async def _write(
        self, steps: list[Step], condition: Condition, deadline: float, place: Place = Place.IN_TURN
    ) -> AtomicResult:
        try:
            return await self._calls.atomic(steps, [condition], None, deadline, place)
        except UnknownOutcomeError as error:  # The condition makes it safe to try again without an idempotency key.
            cause = error.__cause__ if isinstance(error.__cause__, Exception) else error
            raise UnknownOutcomeError(error.request, cause, executed=error.executed) from cause
        except ApplicationError as error:
            refused = REFUSED_STEP.match(error.outcome.result or b"")
            if not refused:
                raise

            # The caller has never seen these steps, so they are named by their keys.
            key = "the lock's key" if int(refused[1]) == 0 else "the counter"
            problem = printable(refused[2].decode(errors="replace"))
            raise ApplicationError(f"the application has refused to change {key}: {problem}", error.outcome) from None

    async def _watch(self, keeper: asyncio.Task[None]) -> None:
        """End the lock when its time is up, even if nobody asks."""
        while self.held():
            await asyncio.sleep(min(self._safe - self._sent.age(), _CLOCK_CHECK))
        keeper.cancel()

    async def _keep(self) -> None:
        while self.held():
            await self._renew_if_due()

    async def _keep_during(self, deletion: asyncio.Task[None]) -> None:
        """Renew the key while its deletion waits for the client's earlier writes, which may take a long time."""
        began = Stopwatch()
        while not deletion.done() and min(began.age(), self._sent.age()) < self._ttl:
            await self._renew_if_due()
        if deletion.cancel():
            log.warning("the lock %s is left to expire: %s", self.name, self._failure)

    async def _renew_if_due(self) -> None:
        """Renew the key once a third of its safe time has passed. That leaves the rest for a change of primary."""
        if (early := self._safe / 3 - self._sent.age()) > 0:
            return await asyncio.sleep(min(early, _CLOCK_CHECK))

        # The write gives up just before the lock lapses, so that the report of the loss can say why it has failed.
        deadline = time.monotonic() + self._safe - self._sent.age() - _CLOCK_CHECK
        sent = Stopwatch()
        try:
            await self._write_if(self.token, self._put(self.token), deadline, Place.FIRST)
        except PbftError as error:
            self._note_failure(error)
            return await asyncio.sleep(_RENEWAL_PAUSE)

        self.held()  # This ends a lock that has lapsed, which a late answer must not revive.
        self._sent = sent
        self._failure = None

    def _note_failure(self, error: PbftError) -> None:
        self._failure = self._failure or error
        if not isinstance(error, ConditionError):
            level = logging.WARNING if isinstance(error, ApplicationError) else logging.INFO
            log.log(level, "renewing the lock %s: %s", self.name, error)
        elif self.held():
            self._end(f"it {_NOT_OURS}")
            log.warning("the lock %s %s", self.name, _NOT_OURS)

    async def release(self, deadline: float) -> bool:
        """Delete the key if it holds this holder's token, and report whether the lock was held until now."""
        was_held = bool(self.token) and self.held()
        self._end()

        token, self._claim = self._claim, None
        if token and os.getpid() == self._pid:
            # The deadline only limits the wait. The write goes on for as long as it could be of use.
            patience = deadline - time.monotonic()
            deletion = _spawn(self._delete(token, math.inf if was_held else time.monotonic() + self._ttl))
            if was_held:
                _spawn(self._keep_during(deletion))
            await asyncio.wait([deletion], timeout=patience if was_held else min(patience, _RELEASE_GRACE))
        return was_held and not self._disproved

    async def abandon(self) -> None:
        """Release what a call that has failed or was interrupted may have taken."""
        self._end()
        await self.release(time.monotonic() + _RELEASE_GRACE)

    async def _delete(self, token: str, deadline: float) -> None:
        with self._line.releasing() if self.token else nullcontext():
            try:
                await self._write_if(token, {"op": "delete", "key": self._key}, deadline, Place.LAST)
            except ConditionError:
                self._disproved = True
                self._end(f"it {_NOT_OURS}")
            except PbftError as error:
                log.warning("the lock %s is left to expire: %s", self.name, error)
