"""Decides which endpoint to call first. All times are in seconds."""

import math
import secrets
import time
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from ._transport import Endpoint

# An endpoint counts as equally near if it is slower than the best by no more than this factor and this margin.
_NEAR_FACTOR = 1.5
_NEAR_MARGIN = 0.005
# An endpoint is judged by its recent calls of each kind, as soon as there are enough of them.
_RECENT_CALLS = 64
_ENOUGH_CALLS = 3
# Slow calls are forgiven after a time between these two.
_MEMORY = 60
_LONGEST_MEMORY = 600
_PARALLEL = 4  # This many calls at once should take no longer than one.
_FIRST_PENALTY = 5
_LONGEST_PENALTY = 300
_UNPROVEN = 3600  # This delay is worse than that of any probe, and better than none.


@dataclass
class _Record:
    lot: int = field(default_factory=lambda: secrets.randbits(32))  # It decides among equals that were never left.
    left_at: float = -math.inf  # When the endpoint was last found to be slow or failing.
    guess: float = math.inf  # It stands in for the probes until one has been answered.
    probes: deque[float] = field(default_factory=lambda: deque(maxlen=3))
    # The durations of calls, by cost. Quick reads must not make up for writes that are held back.
    calls: dict[int, deque[float]] = field(default_factory=dict)
    timing: set[int] = field(default_factory=set)  # The costs of the calls that are being timed.
    usual: float = 0  # How long the slower kind of call takes, scaled to a probe, or 0 if that is not known.
    last_call: float = -math.inf
    penalty: float = _FIRST_PENALTY
    avoid_until: float = -math.inf

    def distance(self) -> float:
        return min(self.probes, default=self.guess)

    def delay(self) -> float:
        """Real calls count too, because a faulty replica could answer probes at once and hold everything else."""
        return max(self.distance(), self.usual)

    def add(self, cost: int, duration: float) -> None:
        self.calls.setdefault(cost, deque(maxlen=_RECENT_CALLS)).append(duration)
        self.usual = max(map(_usual_of, self.calls.values()))

    def forgive(self, now: float, in_use: "_Record") -> None:
        """Forget old calls. The slower they were than those of the endpoint in use, the longer they are remembered."""
        if not in_use.usual:
            return

        memory = min(_MEMORY * max(1, self.usual / in_use.usual), _LONGEST_MEMORY)
        if now - self.last_call > memory:
            self.calls.clear()
            self.usual = 0


def _about_the_least(delays: Iterable[float]) -> float:
    """Return the longest delay that counts as equal to the shortest."""
    return min(delays, default=0) * _NEAR_FACTOR + _NEAR_MARGIN


def _usual_of(calls: deque[float]) -> float:
    """Excuse one pause, such as a view change, and average the rest. A median would excuse nearly half of the calls."""
    if len(calls) < _ENOUGH_CALLS:
        return 0
    return (sum(calls) - max(calls)) / (len(calls) - 1)


class Ranking:
    """Prefers the quickest replicas that work, and picks one of them at random. Relays keep their given order.

    If calls are slow everywhere, as the gets of a busy key are, the probes decide. Otherwise a replica that has been
    left goes behind its equals, so the client stays with its successor.
    """

    def __init__(self) -> None:
        self._records: defaultdict[Endpoint, _Record] = defaultdict(_Record)

    def order(self, endpoints: list[Endpoint]) -> list[Endpoint]:
        now, records = time.monotonic(), self._records
        delays = {e: records[e].delay() for e in endpoints if records[e].avoid_until <= now}
        near = _about_the_least(delays.values())
        close = _about_the_least(records[e].distance() for e in delays)

        for endpoint in endpoints:
            if records[endpoint].usual > near:
                records[endpoint].left_at = now

        def rank(e: Endpoint) -> tuple[float, ...]:
            if e not in delays:
                return True, records[e].avoid_until
            if not e.key:
                return False, 0
            return False, max(delays[e], near), max(records[e].distance(), close), records[e].left_at, records[e].lot

        return sorted(endpoints, key=rank)

    def connected_first(self, endpoint: Endpoint) -> None:
        """Prefer an endpoint until any has answered a probe. A quick handshake does not show that it serves calls."""
        self._records[endpoint].guess = _UNPROVEN

    def probed(self, endpoint: Endpoint, duration: float) -> None:
        self._records[endpoint].probes.append(duration)

    @contextmanager
    def observe(self, endpoint: Endpoint, cost: int, in_flight: int) -> Iterator[None]:
        """Surround an attempt that should take as long as `cost` probes, and judge the endpoint if it succeeds."""
        record = self._records[endpoint]
        began = time.monotonic()

        # One call of each kind is timed at a time, so that a pause counts once, however many calls it holds up.
        timed = cost not in record.timing
        record.timing.add(cost)
        try:
            yield
        finally:
            if timed:
                record.timing.remove(cost)

        now = time.monotonic()
        record.last_call = now
        if timed:
            # Calls also wait for each other, but less than in proportion to their number, because they share batches.
            crowding = math.sqrt(max(1, in_flight / _PARALLEL))
            record.add(cost, (now - began) / (cost * crowding))
            for other in self._records.values():
                other.forgive(now, record)

    def silence(self, endpoint: Endpoint) -> float:
        """Return the time since an endpoint last served a call."""
        return time.monotonic() - self._records[endpoint].last_call

    def avoid(self, endpoint: Endpoint) -> None:
        """Put an endpoint last for a while, and for twice as long if it soon fails again."""
        record, now = self._records[endpoint], time.monotonic()
        if record.avoid_until <= now:
            again = now - record.avoid_until < _MEMORY
            record.penalty = min(2 * record.penalty, _LONGEST_PENALTY) if again else _FIRST_PENALTY
            record.avoid_until = now + record.penalty
            record.left_at = now
