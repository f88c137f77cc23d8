"""Signs and submits the requests of one client id."""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from ._answer import Question, Subject
from ._cluster import Cluster
from ._encoding import Reader, from_base64, printable, to_base64
from ._errors import ConfigError, NumberTakenError, PbftError, RefusedError, UnknownOutcomeError
from ._gate import MAX_IN_FLIGHT, Chore, Gate, Waves
from ._groups import GroupedReceipt, Groups, Write
from ._key import OPERATION, READ, Key
from ._kv import check_operation, check_result
from ._numbers import Numbers
from ._once import KEYS_SINCE, NO_ROOM, ask_about, check_idempotency_key, explain_reused, first_receipt, is_of
from ._outcome import Delivery, Loss, is_lost_number
from ._request import new_session, with_signature
from ._results import Receipt, SignedRequest
from ._secrets import has_secret
from ._service import Service, first_number
from ._transport import Endpoint
from ._turns import Turns

_NUMBER_LIMIT = 1 << 53
_OUTCOMES_SINCE = 4  # Replicas sign outcomes from this version of the rules onwards.
_REGROUPED_LOSSES = 2  # A service's write stays in groups for this many losses, since a move is likely to end them.
_HARMLESS_READ = b"get ~"  # Whatever the application makes of it, an ordered read changes nothing.


def check_number(number: int) -> None:
    if not isinstance(number, int) or isinstance(number, bool) or not 0 <= number < _NUMBER_LIMIT:
        raise ConfigError(f"a request number must be a whole number below 2^53, got {printable(repr(number))}")


def check_client_id(client: str) -> None:
    """Refuse a secret, because a client id is sent to the replicas and appears in errors."""
    if has_secret(client):
        raise ConfigError("client_id must be the name to which the key was granted, but it looks like a secret")


class _Queues:
    """All places where a write may wait for others. The renewals of locks have a set of their own."""

    def __init__(self, room: Callable[[], int]) -> None:
        self.numbering = Gate(room)
        self.preparing = Chore()
        self.connections = Gate(lambda: MAX_IN_FLIGHT)
        self.waves = Waves()


@dataclass
class _Job:
    """An operation that gets new numbers until one of them is not lost."""

    op: bytes
    check: bool
    kind: int
    idempotency_key: str | None = None
    grouped: bool = False
    renewal: bool = False
    alone: bool = True
    losses: int = 0
    # A faulty replica can hold each request back until other processes have closed its number.
    couriers: Turns = field(default_factory=Turns)

    @property
    def repeatable(self) -> bool:
        """Whether the replicas would recognise a repeat of the call, although it gets another number."""
        return self.idempotency_key is not None


class Writer:
    """One client id.

    The argument `chosen` is the caller's own number, if there is one. With `grouped`, a write may share a group, and
    its receipt has no proof, whichever way it has gone.
    """

    def __init__(self, cluster: Cluster, key: Key, client: str) -> None:
        self._cluster, self._key, self.client = cluster, key, client
        self.numbers = Numbers(cluster.config.client_window, first_number(client))
        self.service: Service[Writer] | None = None  # It may pass writes with automatic numbers to other ids.
        self._groups = Groups(cluster, key, client)
        self._grouping = False  # Whether the client groups its writes.
        self._queues = _Queues(lambda: self._current._room(self._grouping))
        self._renewals = _Queues(lambda: self._current.numbers.room(grouped=False))
        self._informants = Turns()  # A faulty replica can have f+1 sign a next number that is far too low.
        self._scouting = Chore()
        self._scouted: Writer | None = None  # The last id under which a scout has kept its number.
        self._signs_outcomes = False
        self._honours_keys = False

    async def sign(self, op: bytes, chosen: int | None, deadline: float) -> SignedRequest:
        check_operation(self._cluster.config.state_machine, op)
        if chosen is not None:
            return await self._sign_chosen(op, chosen)

        await self._prepare(lambda: self.numbers.stale, self._queues, deadline)
        return await self._sign_new(Write(self.numbers.take(), op, None), OPERATION)

    async def submit(
        self,
        op: bytes,
        chosen: int | None,
        check: bool,
        deadline: float,
        kind: int = OPERATION,
        *,
        idempotency_key: str | None = None,
        grouped: bool = False,
        renewal: bool = False,
    ) -> Receipt:
        check_operation(self._cluster.config.state_machine, op)
        if idempotency_key is not None:
            await self._allow_key(idempotency_key, chosen, deadline)

        if chosen is not None:
            check_number(chosen)
            with self.numbers.hold(chosen):
                request = await self._sign_chosen(op, chosen)
                await self._prepare(lambda: False, self._queues, deadline)
                return await self.send(request, check, deadline)

        self._grouping |= grouped
        if self.service:
            self.service.writes += 1
        job = _Job(op, check, kind, idempotency_key, grouped, renewal, alone=renewal or not grouped)
        while True:
            async with self._queues_for(renewal).numbering.enter(deadline):  # Each loss may leave less room.
                receipt = await self._scout(job, deadline) if self._is_unsettled else None
                if receipt := receipt or await self._try(job, deadline):
                    return receipt

    async def open(self, create: bool, informants: Turns, deadline: float) -> bool:
        """Report whether the id exists. A read creates it, because a liar could keep a write that is refused."""
        exists = await self.learn_numbers(deadline, informants) > 0
        if create and not exists:
            await self._attempt(_Job(_HARMLESS_READ, False, READ), deadline)
            exists = True
        self.numbers.forget_others()
        return exists

    @property
    def _current(self) -> "Writer":
        return self.service.current if self.service else self

    @property
    def _is_unsettled(self) -> bool:
        """Whether a service is about to move, or has yet to try its id. A settled one spares its writes those waits."""
        return self.service is not None and (self.service.crowded or self._scouted is not self.service.current)

    def _queues_for(self, renewal: bool) -> _Queues:
        return self._renewals if renewal else self._queues

    async def _scout(self, job: _Job, deadline: float) -> Receipt | None:
        """Let one write try an id before the others. If a whole group collided, each loss would need its own proof."""

        def is_needed() -> bool:
            return job.grouped and not job.renewal and self._scouted is not self._current

        async def go_ahead() -> Receipt | None:
            writer = self._current
            writer.numbers.used = True  # The scout leaves no gap, so that it meets any other process's.
            losses = job.losses
            try:
                return await self._try(job, deadline)
            finally:
                self._scouted = writer if job.losses == losses else None

        await self._await_move(job, deadline)
        while is_needed():
            if receipt := await self._scouting.do(is_needed, go_ahead, deadline):
                return receipt
        return None

    async def _try(self, job: _Job, deadline: float) -> Receipt | None:
        """Make one attempt, and return None if that has lost its number."""
        writer = await self._choose(job, deadline)
        try:
            receipt = await writer._attempt(job, deadline)
        except NumberTakenError:
            await self._recover(job, writer, deadline)
            return None

        if self.service:
            self.service.succeed()
        return receipt

    async def _choose(self, job: _Job, deadline: float) -> "Writer":
        """Return the id for a write's next attempt, once it is ready to choose a number."""
        if self._is_unsettled:
            await self._await_move(job, deadline)
        writer = self._current
        try:
            await writer._prepare(writer._must_learn, writer._queues_for(job.renewal), deadline)
        except ConfigError:
            if not self.service or writer is self:
                raise
            self.service.go_home()
            return await self._choose(job, deadline)
        return writer

    async def _recover(self, job: _Job, writer: "Writer", deadline: float) -> None:
        """Prepare for another attempt, after a write is proved to have lost its number."""
        # A write that goes alone can aim further ahead than its neighbours, and choose its courier.
        job.losses += 1
        job.alone = job.alone or job.losses > (_REGROUPED_LOSSES if self.service else 0)

        # The move begins here, because the crowded id has no room for a write until the others have lost too.
        if self.service:
            self.service.lose(writer)
        await self._await_move(job, deadline)

        pause = secrets.randbelow(2 ** min(job.losses, 9)) / 1000
        await asyncio.sleep(min(pause, deadline - time.monotonic()))

    async def _await_move(self, job: _Job, deadline: float) -> None:
        if self.service and not job.renewal:
            await self.service.settle(deadline)

    def _must_learn(self) -> bool:
        """After a pause, an old number will do if its loss could be proved from the latest batches alone."""
        if not self.numbers.stale:
            return False
        cluster = self._cluster
        return not (self.numbers.undisturbed and self._signs_outcomes and cluster.confirmed and cluster.unsealed)

    async def _attempt(self, job: _Job, deadline: float) -> Receipt:
        """Send a write under a new number. A NumberTakenError proves that it will never be executed under that."""
        numbers = self.numbers
        number = (
            numbers.take_for_renewal(job.losses) if job.renewal else await numbers.take_in_turn(job.losses, deadline)
        )
        check_number(number)
        write = Write(number, job.op, job.idempotency_key)
        with numbers.hold(number):
            if not job.alone and (receipt := await self._submit_grouped(write, job, deadline)):
                return receipt
            return await self.send(await self._sign_new(write, job.kind), job.check, deadline, job=job)

    async def _submit_grouped(self, write: Write, job: _Job, deadline: float) -> Receipt | None:
        """Return the receipt of a write, or None if it has not been part of a group, so that nothing has been sent."""
        try:
            proved = await self._groups.submit(write, deadline)
        except PbftError as error:
            if not write.session:
                raise
            raise UnknownOutcomeError(await self._sign_alone(write), error, repeatable=job.repeatable) from error

        if proved:
            self._succeed(write.number, proved.hint)
            check_result(self._cluster.config.state_machine, proved.receipt, job.check)
            return proved.receipt
        if not write.session:
            return None

        # The group may have executed the write, whatever anybody has said, so only the same request is safe to send.
        return await self.send(await self._sign_alone(write), job.check, deadline, job=job, grouped=write)

    def _room(self, grouping: bool) -> int:
        """Return how many writes may have a number. Those in a group need no connection of their own."""
        return self.numbers.room(grouped=grouping and self._groups.usable)

    async def send(
        self,
        request: SignedRequest,
        check: bool,
        deadline: float,
        *,
        sign_again: bool = False,
        job: _Job | None = None,
        grouped: Write | None = None,
    ) -> Receipt:
        """Send a request. It has a job if this process has just chosen its number, and `grouped` if a group had it."""
        number = request["number"]
        kind = job.kind if job else OPERATION
        queues = self._queues_for(bool(job and job.renewal))
        strict = self._signs_outcomes or self._must_sign_outcomes or request.get("since") is not None
        contested = job is not None or self.numbers.shared
        delivery = Delivery(self._cluster, self._key, request, strict, contested, kind, grouped is not None)

        try:
            with self.numbers.hold(number):
                if sign_again:
                    await delivery.sign_again()
                await self.numbers.await_turn(number, deadline)
                async with queues.connections.enter(deadline):
                    await queues.waves.join(queues.connections.inside)
                    outcome = await delivery.run(deadline, job.couriers if job else None)
        except PbftError as error:  # Errors are not signed, so they prove nothing.
            recalled = None
            if is_lost_number(error):
                self._lose(collided=False)
                recalled = await self._recall(delivery.request, deadline)
            if recalled is None:
                raise UnknownOutcomeError(
                    delivery.request, error, executed=delivery.executed, repeatable=job is None or job.repeatable
                ) from error
            return self._checked(delivery.request, recalled, check, job)

        if isinstance(outcome, Loss):
            outcome = await self._explain(delivery, outcome, job, deadline)
        else:
            self._succeed(number, delivery.hint)
            if grouped:
                self._groups.pass_turn(grouped)
            if outcome.result is None:
                outcome = await self._recall(delivery.request, deadline) or outcome
        return self._checked(delivery.request, outcome, check, job)

    def _succeed(self, number: int, hint: int) -> None:
        self.numbers.succeed(number, hint)
        self._informants.useful()

    def _lose(self, collided: bool) -> None:
        """Record a lost number. Unless a write has succeeded since, the last report of the next number was useless."""
        self.numbers.lose(collided)
        self._informants.useless()

    def _checked(self, request: SignedRequest, receipt: Receipt, check: bool, job: _Job | None) -> Receipt:
        """Return a receipt, unless the caller could mistake it for that of a success."""
        if job and job.grouped:  # A program must not come to rely on the proof of a write that happened to go alone.
            receipt = GroupedReceipt.of(receipt)
        is_blank = receipt.result is None and receipt.beginning is None
        if is_blank and (check or request.get("idempotency_key")):
            cause = RefusedError("DATA_LOSS", "only a digest is left, so the application may have refused it")
            raise UnknownOutcomeError(request, cause, executed=True) from cause
        if not job or job.kind == OPERATION:
            check_result(self._cluster.config.state_machine, receipt, check)
        return receipt

    async def _recall(self, request: SignedRequest, deadline: float) -> Receipt | None:
        """Return what the replicas have under a request's idempotency key, which may outlast the request's receipt."""
        key = request.get("idempotency_key")
        if not key:
            return None

        op = from_base64(request["op"])
        with suppress(PbftError):  # The caller has an outcome of its own to report.
            answer = await ask_about(self._cluster, self._key, self.client, key, deadline)
            if is_of(answer, op):
                first = await first_receipt(self._cluster, answer, op, deadline)
                return replace(first, repeated=(first.client, first.number) != (request["client"], request["number"]))
        return None

    async def _explain(self, delivery: Delivery, loss: Loss, job: _Job | None, deadline: float) -> Receipt:
        """Return the receipt of an earlier request with the same idempotency key, or say why a request has none."""
        # A first collision needs no question about the key, because the next attempt will run into it too.
        is_collision = job and not job.losses and loss is Loss.TAKEN
        if not is_collision and (first := await self._find_first(delivery, deadline)):
            return first

        self._lose(collided=loss is Loss.TAKEN)
        if job and loss is Loss.CLOSED:
            job.couriers.useless()
        reason = loss.value.format(delivery.request["number"])
        raise NumberTakenError(f"{self.client} {reason}, so this request will never be executed: make a new one")

    async def _find_first(self, delivery: Delivery, deadline: float) -> Receipt | None:
        """Return the receipt of an earlier request with the idempotency key of one that will never be executed."""
        request = delivery.request
        key = request.get("idempotency_key")
        if not key:
            return None

        op = from_base64(request["op"])
        try:
            answer = await ask_about(self._cluster, self._key, self.client, key, deadline)
            if is_of(answer, op):
                return await first_receipt(self._cluster, answer, op, deadline)
        except PbftError as error:
            raise UnknownOutcomeError(request, error) from error

        if answer.result:
            raise RefusedError("FAILED_PRECONDITION", explain_reused(key))
        if delivery.no_room:
            full = RefusedError("RESOURCE_EXHAUSTED", f"{NO_ROOM}: {delivery.no_room}")
            full.retryable = True
            raise full
        return None

    async def _allow_key(self, key: str, chosen: int | None, deadline: float) -> None:
        """Raise an error, before anything is signed, unless a write can have an idempotency key."""
        check_idempotency_key(key)
        if chosen is not None:
            raise ConfigError("idempotency_key and number both name the write: leave number out")
        if self._honours_keys or self._cluster.config.rules_version >= KEYS_SINCE:
            return

        try:  # The rules may have been raised since the file was written.
            await ask_about(self._cluster, self._key, self.client, key, deadline)
        except RefusedError as error:
            if error.code != "INVALID_ARGUMENT":
                raise
            advice = f'"pbft member set rules_version={KEYS_SINCE}" (see docs/upgrade.md)'
            raise RefusedError(error.code, f"idempotency keys need newer rules: raise them with {advice}") from error
        self._honours_keys = True

    async def learn_numbers(self, deadline: float, informants: Turns | None = None) -> int:
        """Ask for the id's next number, and return it. It is 0 if the id does not exist."""
        turns = informants or self._informants
        self._signs_outcomes, number = await self._cluster.call(deadline, self._next_number_at, turns=turns)
        if number >= _NUMBER_LIMIT - 2 * self._cluster.config.client_window:
            raise ConfigError(f"{self.client} has used up its numbers or has been retired: use another client id")
        self.numbers.learn(number)
        return number

    @property
    def _must_sign_outcomes(self) -> bool:
        return self._cluster.config.rules_version >= _OUTCOMES_SINCE

    async def _next_number_at(self, endpoint: Endpoint) -> tuple[bool, int]:
        """Return whether the replicas sign outcomes, and the id's next number."""
        cluster, client = self._cluster, self.client.encode()
        await cluster.reconfirm_at(endpoint)
        try:
            return True, Reader((await cluster.ask_at(endpoint, Question(Subject.PROGRESS, client))).result).uint(8)
        except RefusedError as error:
            if self._must_sign_outcomes or error.code != "INVALID_ARGUMENT":
                raise
        return False, Reader((await cluster.ask_at(endpoint, Question(Subject.NUMBERS, client))).result[8:]).uint(8)

    async def _prepare(self, must_learn: Callable[[], bool], queues: _Queues, deadline: float) -> None:
        """Confirm the members, and learn the numbers. If this fails, the caller knows that nothing was sent."""
        if self._cluster.closed or time.monotonic() >= deadline:
            await self._cluster.confirm(deadline)  # It fails at once, with the right error.
        if self._cluster.confirmed and not must_learn():
            return

        def ask() -> Awaitable[object]:
            return self.learn_numbers(deadline) if must_learn() else self._cluster.confirm(deadline)

        await queues.preparing.do(lambda: must_learn() or not self._cluster.confirmed, ask, deadline)

    async def _sign_chosen(self, op: bytes, number: int) -> SignedRequest:
        """A program that restarts and chooses the same number must sign the same request, so it gets no session.

        Nor can any batch be said to precede it, because an earlier run may have had it executed.
        """
        check_number(number)
        return await with_signature(self._key, self._cluster.members.cluster, self._unsigned(Write(number, op, None)))

    async def _sign_new(self, write: Write, kind: int) -> SignedRequest:
        """Sign a write whose number has just been taken, and that has never been sent."""
        write.session = new_session()
        write.since = self._cluster.executed
        return await with_signature(self._key, self._cluster.members.cluster, self._unsigned(write), kind)

    async def _sign_alone(self, write: Write) -> SignedRequest:
        """Return the single request that the replicas take for the same as a write in a group."""
        request = self._unsigned(write)
        try:
            return await with_signature(self._key, self._cluster.members.cluster, request)
        except Exception as error:  # A hardware module may fail, and its error would not say that a write was sent.
            raise UnknownOutcomeError(request, error, repeatable=write.idempotency_key is not None) from error

    def _unsigned(self, write: Write) -> SignedRequest:
        op = to_base64(write.op)
        request = SignedRequest(client=self.client, number=write.number, session=write.session, op=op, signature="")
        if write.idempotency_key is not None:
            request["idempotency_key"] = write.idempotency_key

        # A key is signed together with this field. It also tells a later process that it can insist on an outcome.
        if write.session and (write.idempotency_key is not None or self._signs_outcomes):
            request["since"] = write.since
        return request
