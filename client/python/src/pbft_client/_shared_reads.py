"""Lets concurrent gets share one question, and so one signed answer (docs/internals/client.md#the-libraries)."""

import asyncio
import enum
import time

from ._answer import Question, Subject
from ._atomic import MAX_ITEMS
from ._cluster import PATIENCE, Cluster
from ._errors import ApplicationError, RefusedError
from ._gatherer import Gatherer, Limits, Trip
from ._kv import decode_data, get_command, has_old_rules, json_result
from ._results import Answer
from ._transport import Endpoint

_SHARED_SINCE = 8  # The store has atomic operations from this version of the rules onwards.
_MAX_QUESTION = 4096  # The replicas answer a longer read only by ordering it.
_FRAME = b'{"op":"atomic","steps":[%s]}'
# Each step counts with a comma, which the last one does not need.
_LIMITS = Limits(items=MAX_ITEMS, size=_MAX_QUESTION - len(_FRAME % b"") + 1)


class Detour(enum.Enum):
    """What a get has to do if a question has not given it a value."""

    ALONE = "use the commands that all rules have, which take any value, and may be ordered"


_Found = bytes | None | Detour


class SharedReads:
    """The gets of one client. A question is sent after all its gets have begun, so each of them is linearizable.

    No question is ordered here. That would put the keys of all callers into the log for the sake of one busy key, and
    older rules than the client's file names would take an atomic operation for a write.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._gatherer = Gatherer(_LIMITS, self._serve)
        self._usable_from = 0  # Before this epoch, the rules are known to be older than the client's file says.

    async def get(self, key: bytes, deadline: float) -> _Found:
        """Return a key's value, None if it is absent, or Detour.ALONE."""
        if not self._usable:
            return Detour.ALONE

        step = get_command(key)
        return await self._gatherer.join(step, len(step) + 1, deadline)

    @property
    def _usable(self) -> bool:
        config = self._cluster.config
        has_atomic = config.rules_version >= _SHARED_SINCE and config.epoch >= self._usable_from
        return config.state_machine == "kv" and has_atomic

    async def _serve(self, trip: Trip[bytes]) -> list[_Found]:
        distinct = list(dict.fromkeys(trip.items))  # A large value then counts once towards the limit of a result.
        try:
            values = self._values_in(await self._ask(distinct, trip), len(distinct))
        except (RefusedError, TimeoutError):
            values = None

        if values is None:
            return [Detour.ALONE] * len(trip.items)
        by_step = dict(zip(distinct, values))
        return [by_step[step] for step in trip.items]

    async def _ask(self, steps: list[bytes], trip: Trip[bytes]) -> Answer:
        cluster = self._cluster
        op = _FRAME % b",".join(steps)

        async def attempt(endpoint: Endpoint) -> Answer:
            try:
                return await cluster.ask_at(endpoint, Question(Subject.READ, op, needs_proof=False))
            except RefusedError as error:
                # The other relays may be down, and the one that has declined may well answer the gets singly.
                if error.code == "FAILED_PRECONDITION" and grace.when() is None:
                    grace.reschedule(time.monotonic() + PATIENCE)
                raise

        async with asyncio.timeout(None) as grace:
            return await cluster.call(trip.deadline, attempt, cost=1, declines=True, attempts=trip.attempts)

    def _values_in(self, answer: Answer, count: int) -> list[bytes | None] | None:
        """Return a value for each step, or None if the store has refused the question."""
        if has_old_rules(answer):
            self._usable_from = answer.epoch + 1  # A quorum has signed this, and only a new epoch changes the rules.
            return None

        try:
            values = json_result(answer).get("values")
        except ApplicationError:
            return None
        if not isinstance(values, list) or len(values) != count:
            return None
        return [None if value is None else decode_data(value) for value in values]
