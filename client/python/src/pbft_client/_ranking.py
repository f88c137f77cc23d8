"""Decides which endpoint to call first. All times are in seconds."""

import math
import secrets
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field

from ._transport import Endpoint

# An endpoint counts as equally near if it is slower than the best by no more than this factor and this margin.
_NEAR_FACTOR = 1.5
_NEAR_MARGIN = 0.005
_CALLS = 5  # An endpoint is judged by the median of this many calls.
_MEMORY = 60  # Slow calls are forgiven after this time.
_FIRST_PENALTY = 5
_LONGEST_PENALTY = 300


@dataclass
class _Record:
    lot: int = field(default_factory=lambda: secrets.randbits(32))  # It decides among equals.
    probes: deque[float] = field(default_factory=lambda: deque(maxlen=3))
    calls: deque[float] = field(default_factory=lambda: deque(maxlen=_CALLS))
    last_call: float = -math.inf
    penalty: float = _FIRST_PENALTY
    avoid_until: float = -math.inf

    def delay(self, now: float) -> float:
        """Real calls count too, because a faulty replica could answer probes at once and hold everything else."""
        if now - self.last_call > _MEMORY:
            self.calls.clear()
        usual = sorted(self.calls)[_CALLS // 2] if len(self.calls) == _CALLS else 0
        return max(min(self.probes, default=math.inf), usual)


class Ranking:
    """Prefers the nearest replicas that work, and picks one of them at random. Relays keep their given order."""

    def __init__(self) -> None:
        self._records: defaultdict[Endpoint, _Record] = defaultdict(_Record)

    def order(self, endpoints: list[Endpoint]) -> list[Endpoint]:
        now, records = time.monotonic(), self._records
        delays = {e: records[e].delay(now) for e in endpoints if records[e].avoid_until <= now}
        near = min(delays.values(), default=0) * _NEAR_FACTOR + _NEAR_MARGIN

        def rank(e: Endpoint) -> tuple[bool, float, int]:
            if e not in delays:
                return True, records[e].avoid_until, 0
            return (False, max(delays[e], near), records[e].lot) if e.key else (False, 0, 0)

        return sorted(endpoints, key=rank)

    def probed(self, endpoint: Endpoint, duration: float) -> None:
        self._records[endpoint].probes.append(duration)

    def served(self, endpoint: Endpoint, duration: float) -> None:
        """Record a successful call, with its duration scaled to that of a probe."""
        record = self._records[endpoint]
        record.calls.append(duration)
        record.last_call = time.monotonic()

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
