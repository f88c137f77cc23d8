"""Moves a service's writes to another client id when they meet another process's (docs/internals/client.md)."""

import asyncio
import secrets
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Generic, NamedTuple, Protocol, TypeVar

from ._answer import Question, Subject
from ._cluster import Cluster
from ._errors import PbftError
from ._gate import Chore
from ._members import max_faulty
from ._transport import Endpoint
from ._turns import Turns

# Each of the ids NAME/~1 to NAME/~255 has its own range of numbers, far above those that come from the clock. A
# look-up under the wrong id thus finds nothing, instead of another write.
_INDEXES = range(256)
_BASE = 3 << 50
_SPAN = 1 << 42

# A search that takes longer than these many seconds is given up, because the writes wait for it.
_ADVICE_PATIENCE = 2
_MOVE_PATIENCE = 5
# The pause between two searches doubles, so a name with too few ids does not spend its time on them.
_FIRST_PAUSE = 0.01
_MOST_DOUBLINGS = 12
_CALM_WRITES = 100  # After this many successes in a row, the earlier searches are forgotten.
_SEARCHES_AMONG_IDLE = 3  # After these, a new id is preferred. An idle one may belong to a process that rarely writes.


def id_at(name: str, index: int) -> str:
    return f"{name}/~{index}" if index else name


def first_number(client: str) -> int:
    """Return where the numbers of a service id begin, or 0 for any other id."""
    name = client.partition("/")[0]
    return next((_BASE + index * _SPAN for index in _INDEXES[1:] if client == id_at(name, index)), 0)


def id_of(client: str, number: int) -> str:
    """Return the id under which a service with the given client id has used a number."""
    index = (number - _BASE) // _SPAN
    return id_at(client.partition("/")[0], index) if index in _INDEXES[1:] else client


class Destination(Protocol):
    client: str

    async def open(self, create: bool, informants: Turns, deadline: float) -> bool:
        """Report whether the id is proved to exist."""


W = TypeVar("W", bound=Destination)


class _Advice(NamedTuple):
    """The indexes of a name's ids."""

    idle: set[int]
    existing: set[int]
    creatable: set[int]


class Service(Generic[W]):
    """The id under which a process writes. Nobody owns an id, so the choice affects only speed."""

    def __init__(self, cluster: Cluster, home: W, writer: Callable[[str], W]) -> None:
        self.current = home
        self.writes = 0  # How many the process has begun.
        self._cluster = cluster
        self._home = home
        self._writer = writer
        self._moving = Chore()
        self._informants = Turns()
        self.crowded = False  # Whether the next write must wait for a move.
        self._searches = 0
        self._next_search = 0.0
        self._successes = 0

    def succeed(self) -> None:
        self._successes += 1
        if self._successes >= _CALM_WRITES:
            self._searches = 0

    def lose(self, writer: W) -> None:
        """Record a number that is proved to be lost. Writes that lose theirs together cause only one move."""
        if writer is self.current:
            self._successes = 0
            self.crowded = self.crowded or time.monotonic() >= self._next_search

    def go_home(self) -> None:
        """Leave an id that has been retired."""
        self.current = self._home

    async def settle(self, deadline: float) -> None:
        """Move if a number has been lost. If that fails, the writes go on where they are."""
        await self._moving.do(lambda: self.crowded, lambda: self._search(deadline), deadline)

    async def _search(self, deadline: float) -> None:
        with suppress(PbftError):
            await self._move(min(deadline, time.monotonic() + _MOVE_PATIENCE))
        self._next_search = time.monotonic() + _FIRST_PAUSE * 2 ** min(self._searches, _MOST_DOUBLINGS)
        self._searches += 1
        self.crowded = False

    async def _move(self, deadline: float) -> None:
        name = self._cluster.name

        def others(indexes: set[int]) -> list[str]:
            # A process with an id below its name keeps off the name itself, whose numbers a program may be choosing.
            ids = [id_at(name, index) for index in indexes if index or self._home.client == name]
            return [client for client in ids if client != self.current.client]

        advice = await self._agreed_advice(deadline)
        idle = others(advice.idle)
        # An id is permanent, so a script that makes a single write must not leave one behind.
        new = others(advice.creatable) if self._cluster.direct and self.writes > 1 else []
        preferred = (idle or new) if self._searches < _SEARCHES_AMONG_IDLE else (new or idle)
        if choices := preferred or others(advice.existing):
            writer = self._writer(secrets.choice(choices))

            # Whoever has named the last id's next number may have caused the loss, and could do so after every move.
            self._informants.useless()
            if await writer.open(self._cluster.direct, self._informants, deadline):
                self.current = writer

    async def _agreed_advice(self, deadline: float) -> _Advice:
        """Return what f+1 replicas say, so that no liar can create an id or steer processes into each other."""
        cluster = self._cluster
        needed = max_faulty(len(cluster.members.voters)) + 1 if cluster.direct else 1
        answers = await self._ask_all(cluster.enough_refusals if cluster.direct else 1, deadline)

        def agreed(claims: list[set[int]]) -> set[int]:
            votes = Counter(index for claim in claims for index in claim)
            return {index for index, count in votes.items() if count >= needed and index in _INDEXES}

        return _Advice(
            idle=agreed([advice.idle for advice in answers]),
            existing=agreed([advice.existing for advice in answers]),
            creatable=agreed([advice.creatable for advice in answers]),
        )

    async def _ask_all(self, enough: int, deadline: float) -> list[_Advice]:
        answers: dict[str, _Advice] = {}  # A replica counts once, even if it has two addresses.

        async def ask(endpoint: Endpoint) -> None:
            with suppress(Exception):  # Whatever one endpoint manages to cause, the others still count.
                answers[endpoint.name] = await self._ask(endpoint)

        pending = {asyncio.create_task(ask(endpoint)) for endpoint in self._cluster.endpoints}
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(min(deadline, time.monotonic() + _ADVICE_PATIENCE)):
                    while pending and len(answers) < enough:
                        _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in pending:
                task.cancel()
        return list(answers.values())

    async def _ask(self, endpoint: Endpoint) -> _Advice:
        cluster = self._cluster
        question = Question(Subject.PROGRESS, id_at(cluster.name, 1).encode())
        body = await question.encode(cluster.members.cluster, cluster.key)
        response = await cluster.post(endpoint, "/v1/prove", body | {"own": cluster.direct})

        ids = response.message("service_ids")
        idle = set(ids.uints("idle"))
        return _Advice(idle, existing=idle | set(ids.uints("busy")), creatable={ids.uint("creatable")} - {0})
