"""Gathers concurrent calls into trips, each of which needs only one request and one signed answer."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from copy import copy
from typing import Generic, NamedTuple, TypeVar

from ._errors import PbftError
from ._failover import Attempts
from ._gate import MAX_IN_FLIGHT, out_of_turn

# Calls wait for the trips that are under way, so that the next one fills, but only for this many seconds. Otherwise a
# distant cluster would cost them a second round trip, and a slow trip would hold up all later calls.
_LONGEST_WAIT = 0.02

Item = TypeVar("Item")
Result = TypeVar("Result")


class Limits(NamedTuple):
    """How much a trip may hold. No single item may exceed the size."""

    items: int
    size: int


class Trip(Generic[Item]):
    """Calls that have left together. The trip goes on while any of them waits."""

    def __init__(self, items: list[Item], deadline: float) -> None:
        self.items = items
        self.deadline = deadline  # The latest of the calls' deadlines.
        self.attempts = Attempts()
        self.waiting = len(items)


class _Call(Generic[Item, Result]):
    def __init__(self, item: Item, size: int, deadline: float, result: asyncio.Future[Result]) -> None:
        self.item = item
        self.size = size
        self.deadline = deadline
        self.result = result
        self.trip: Trip[Item] | None = None

    def expire(self) -> None:
        if self.result.done():
            return
        if not self.trip:
            self.result.set_exception(out_of_turn())
        elif self.deadline < self.trip.deadline:  # Otherwise the trip ends now too, and knows best why.
            self.result.set_exception(self.trip.attempts.too_late())


class Gatherer(Generic[Item, Result]):
    """The calls that wait for a trip. A call never joins one that has left.

    The queue has one entry for each call that the program is waiting for. At most MAX_IN_FLIGHT trips are under way.

    Args:
        serve: Is called as a trip leaves, and gives a result for each item. If it fails, so does each call.
    """

    def __init__(self, limits: Limits, serve: Callable[[Trip[Item]], Awaitable[list[Result]]]) -> None:
        self._limits = limits
        self._serve = serve
        self._queue: dict[_Call[Item, Result], None] = {}
        self._size = 0  # The size of all items in the queue.
        self._under_way: dict[Trip[Item], asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._overdue = False  # Whether the timer has ended the wait of the calls in the queue.
        self._leaving = False  # Whether a trip is to leave in the next turn of the loop.
        self._departed = 0.0  # When the last trip left.
        self._returned = math.inf  # How many calls the last trip to end has served.

    async def join(self, item: Item, size: int, deadline: float) -> Result:
        loop = asyncio.get_running_loop()
        call: _Call[Item, Result] = _Call(item, size, deadline, loop.create_future())
        self._queue[call] = None
        self._size += size
        self._consider()

        expiry = loop.call_at(deadline, call.expire)
        try:
            return await call.result
        finally:
            expiry.cancel()
            self._leave(call)

    def _leave(self, call: _Call[Item, Result]) -> None:
        if trip := call.trip:
            trip.waiting -= 1
            if not trip.waiting and trip in self._under_way:
                self._under_way.pop(trip).cancel()
                self._consider()
        elif call in self._queue:
            self._dequeue(call)

    def _dequeue(self, call: _Call[Item, Result]) -> None:
        del self._queue[call]
        self._size -= call.size

    def _consider(self) -> None:
        """Arrange for the next trip to leave. It also takes the calls that arrive in this turn of the loop."""
        if self._leaving or not self._queue:
            return
        if self._is_due():
            self._leaving = True
            asyncio.get_running_loop().call_soon(self._depart)
        elif not self._timer:
            self._timer = asyncio.get_running_loop().call_later(_LONGEST_WAIT, self._lose_patience)

    def _is_due(self) -> bool:
        if len(self._under_way) >= MAX_IN_FLIGHT:
            return False
        if self._overdue or len(self._queue) >= self._limits.items or self._size >= self._limits.size:
            return True

        # A distant client has many trips under way. Once the callers of one are back, there is nobody to wait for.
        if len(self._queue) >= self._returned and asyncio.get_running_loop().time() - self._departed >= _LONGEST_WAIT:
            return True

        # Two callers need not take turns, but the first few of a crowd should not leave without the rest.
        return len(self._under_way) < 2 and len(self._queue) >= sum(trip.waiting for trip in self._under_way)

    def _lose_patience(self) -> None:
        self._overdue = True
        self._consider()

    def _regain_patience(self) -> None:
        self._overdue = False
        if self._timer:
            self._timer.cancel()
            self._timer = None

    def _depart(self) -> None:
        """Send off the trip that `_consider` has arranged."""
        self._leaving = False
        if calls := self._take():  # They may all have given up in the meantime.
            self._start_trip(calls)

        # Calls that did not fit keep the time that they have waited. Otherwise the next call begins a new wait.
        if self._queue:
            self._consider()
        else:
            self._regain_patience()

    def _start_trip(self, calls: list[_Call[Item, Result]]) -> None:
        trip = Trip([call.item for call in calls], deadline=max(call.deadline for call in calls))
        for call in calls:
            call.trip = trip

        work = self._serve(trip)
        self._under_way[trip] = asyncio.create_task(self._run(trip, calls, work))
        self._departed = asyncio.get_running_loop().time()

    def _take(self) -> list[_Call[Item, Result]]:
        """Remove as many calls from the front of the queue as fit into a trip."""
        calls: list[_Call[Item, Result]] = []
        room = self._limits.size
        for call in self._queue:
            if len(calls) == self._limits.items or call.size > room:
                break
            if not call.result.done():  # Its caller has given up, but has not yet had its turn to say so.
                calls.append(call)
                room -= call.size

        for call in calls:
            self._dequeue(call)
        return calls

    async def _run(self, trip: Trip[Item], calls: list[_Call[Item, Result]], work: Awaitable[list[Result]]) -> None:
        try:
            for call, result in zip(calls, await work, strict=True):
                if not call.result.done():
                    call.result.set_result(result)
        except Exception as error:
            for call in calls:
                if not call.result.done():  # Threads that raised the same object would mix their tracebacks.
                    call.result.set_exception(copy(error) if isinstance(error, PbftError) else error)
        finally:
            self._under_way.pop(trip, None)
            self._returned = len(calls)
            self._consider()
