"""Lets concurrent writes share one signature and one signed answer (docs/internals/client.md#the-libraries)."""

import time
from collections.abc import Awaitable, Collection
from dataclasses import dataclass
from typing import ClassVar, NamedTuple, NoReturn

from ._cluster import FINAL, Cluster
from ._crypto import raw_key, tagged
from ._encoding import sized
from ._errors import NoProofError, RefusedError, UnavailableError
from ._gatherer import Gatherer, Limits, Trip
from ._group_answer import Group
from ._key import OPERATION, Key, sign_bytes
from ._outcome import WRITE_COST
from ._request import Operation, new_session, operation_of, signed_size
from ._results import Receipt
from ._transport import Endpoint, NoRouteError
from ._turns import Turns

# Only from this version of the rules on does every replica recognise a single request as one of a group.
_GROUPS_SINCE = 9
_MAX_REQUESTS = 256
_MAX_BYTES = 262_042
_HEAD = 12  # The session and the number of requests.

_LASTING = FINAL | {"FAILED_PRECONDITION"}  # Sending the same bytes again will not change these refusals.
_PATIENCE = 15  # A group is retried for this many seconds, which outlast a change of primary.
_PASSED_FOR = 10  # An endpoint loses its turn for this many seconds if it has needlessly left a write to go alone.


@dataclass
class Write:
    """One caller's write. It has a session once it is being signed, and may then be executed at any time."""

    number: int
    op: bytes
    idempotency_key: str | None
    session: int = 0
    since: int = 0
    couriers: Collection[str] = ()  # The names of the endpoints that its group has called.

    @property
    def operation(self) -> Operation:
        return operation_of(self.number, OPERATION, self.op, self.idempotency_key, self.since)


def _refuse_proof(receipt: Receipt) -> NoReturn:
    raise NoProofError(
        "the write was executed, so do not repeat it, but its result has no proof, because writes share their "
        f"signatures: the client's receipt({receipt.number}, client_id={receipt.client!r}) returns it with one; to get "
        "a proof with every write, create the client with service=False and without group_writes"
    )


@dataclass(frozen=True)
class GroupedReceipt(Receipt):
    """The receipt of a write that could share a group, whichever way it has gone."""

    # A class variable is not a field, so nothing that prints, compares or copies a dataclass reads it.
    proof: ClassVar[property] = property(_refuse_proof)  # type: ignore[assignment, misc]

    @classmethod
    def of(cls, receipt: Receipt) -> "GroupedReceipt":
        return cls(**{name: value for name, value in vars(receipt).items() if name != "proof"})


class Proved(NamedTuple):
    receipt: Receipt
    hint: int  # The id's next number, according to the endpoint.


class _Couriers(Turns):
    """The order of the endpoints for one group. Those that have lost their turn go last."""

    def __init__(self, passed: dict[str, float]) -> None:
        super().__init__()
        self._until = passed
        self.asked: list[str] = []

    def order(self, ranked: list[Endpoint], faulty: int) -> list[Endpoint]:
        return sorted(ranked, key=lambda endpoint: self._until.get(endpoint.name, 0))

    def answered(self, asked: list[Endpoint]) -> None:
        self.asked = [endpoint.name for endpoint in asked]


class Groups:
    """The groups of one client id. They only ever prove executions, and leave all else to the single path."""

    def __init__(self, cluster: Cluster, key: Key, client: str) -> None:
        self._cluster = cluster
        self._key = key
        self._client = client
        self._limits = Limits(items=_MAX_REQUESTS, size=_MAX_BYTES - len(sized(client)) - _HEAD)
        self._gatherer = Gatherer(self._limits, self._send)
        self._passed: dict[str, float] = {}  # Until when each endpoint has lost its turn.

    @property
    def usable(self) -> bool:
        """Whether groups are worth trying. They are not while a quorum, or every relay, has lost its turn."""
        if self._passed:
            now = time.monotonic()
            self._passed = {name: until for name, until in self._passed.items() if until > now}
        return self._cluster.config.rules_version >= _GROUPS_SINCE and len(self._passed) < self._cluster.enough_refusals

    def pass_turn(self, write: Write) -> None:
        """Record that a write has succeeded alone, so there was no good reason to leave it out of the answer."""
        self._passed |= dict.fromkeys(write.couriers, time.monotonic() + _PASSED_FOR)

    async def submit(self, write: Write, deadline: float) -> Proved | None:
        """Send a write in a group if that is possible. Return None if it has to be sent alone, under its number."""
        size = signed_size(write.op, write.idempotency_key)
        if size > self._limits.size or not self.usable:
            return None
        return await self._gatherer.join(write, size, deadline)

    def _send(self, trip: Trip[Write]) -> Awaitable[list[Proved | None]]:
        """Give the writes of a trip their session, and return the work that signs and delivers their group.

        This is not a coroutine, because no other task may run first. A caller that gives up is told that nothing was
        sent if its write has no session, although the group would still contain it.
        """
        session = new_session()
        for write in trip.items:
            write.session = session
            write.since = self._cluster.executed
        return self._deliver(trip, session)

    async def _deliver(self, trip: Trip[Write], session: int) -> list[Proved | None]:
        group = Group(self._client, session, sorted(write.operation for write in trip.items))
        encoded = group.encode()
        signature = await sign_bytes(self._key, tagged("group", self._cluster.members.cluster, encoded))
        body: dict[str, object] = {"group": encoded, "signature": raw_key(self._key.public_key) + signature}

        deadline = min(trip.deadline, time.monotonic() + _PATIENCE)
        couriers = _Couriers(self._passed)
        try:
            proved = await self._cluster.call(
                deadline,
                lambda endpoint: self._attempt(endpoint, group, body, trip.items),
                cost=WRITE_COST,
                turns=couriers,
                attempts=trip.attempts,
            )
        except UnavailableError as error:
            if deadline == trip.deadline or not error.retryable:
                raise
            proved = {}  # The replicas may be able to prove each write, although they cannot prove the group.

        for write in trip.items:
            write.couriers = couriers.asked or trip.attempts.tried
        return [proved.get(write.number) for write in trip.items]

    async def _attempt(
        self, endpoint: Endpoint, group: Group, body: dict[str, object], writes: list[Write]
    ) -> dict[int, Proved]:
        """Return what an endpoint proves, by number.

        One refusal ends the call, although it proves nothing, because the single path is always safe. Waiting for more
        would make every repeated idempotency key depend on endpoints that may be down.
        """
        cluster = self._cluster
        try:
            response = await cluster.post(endpoint, "/v1/submit_group", body)
        except NoRouteError:
            return {}
        except RefusedError as refusal:
            if refusal.code in _LASTING:
                return {}
            raise

        answer = await cluster.answer_in(response, group.question())
        batch, results = group.executed(cluster.members.cluster, answer.result, response.binaries("results"))
        cluster.note_executed(answer.epoch, batch)

        def receipt(write: Write) -> Receipt:
            result = results[write.number]
            fields = self._client, write.number, OPERATION, write.op, result, batch, answer.epoch, answer.signers
            return GroupedReceipt(*fields)  # type: ignore[call-arg]  # mypy still takes proof for a field.

        hint = response.uint("next")
        return {write.number: Proved(receipt(write), hint) for write in writes if write.number in results}
