"""Signs and submits the requests of one client id."""

import asyncio
import secrets
import time

from ._answer import Question, Subject
from ._cluster import Cluster
from ._encoding import Reader
from ._errors import ConfigError, NumberTakenError, PbftError, RefusedError, UnknownOutcomeError
from ._gate import MAX_IN_FLIGHT, Gate, Waves
from ._key import Key, sign_request
from ._kv import check_result
from ._numbers import Numbers
from ._outcome import Delivery, Loss, is_lost_number
from ._results import Receipt, SignedRequest
from ._transport import Endpoint

_NUMBER_LIMIT = 1 << 53
_OUTCOMES_SINCE = 4  # Replicas sign outcomes from this version of the rules onwards.
_MAX_UNSETTLED = 4096  # Beyond this, the oldest is forgotten, and the replicas may have to search longer for it.


def check_number(number: int) -> None:
    if not isinstance(number, int) or not 0 <= number < _NUMBER_LIMIT:
        raise ConfigError(f"a request number must be a whole number below 2^53, got {number!r}")


class Writer:
    """One client id. The argument `chosen` is the caller's own number, if there is one."""

    def __init__(self, cluster: Cluster, key: Key, client: str) -> None:
        self._cluster, self._key, self._client = cluster, key, client
        self.numbers = Numbers(cluster.config.client_window)
        self._numbering = Gate(self.numbers.room)
        self._preparing = Gate(lambda: 1)
        self._connections = Gate(lambda: MAX_IN_FLIGHT)
        self._waves = Waves()
        self._signs_outcomes = False
        self._unsettled: dict[str, int] = {}  # For each request's signature, a batch that preceded it.

    async def sign(self, op: bytes, chosen: int | None, deadline: float) -> SignedRequest:
        if chosen is None:
            await self._prepare(True, deadline)
        return await self._sign(op, self.numbers.take() if chosen is None else chosen, chosen)

    async def submit(self, op: bytes, chosen: int | None, check: bool, deadline: float) -> Receipt:
        if chosen is not None:
            check_number(chosen)
            with self.numbers.hold(chosen):
                request = await self._sign(op, chosen, chosen)
                await self._prepare(False, deadline)
                return await self.send(request, check, deadline)
        losses = 0
        while True:
            async with self._numbering.enter(deadline):  # Each loss may leave less room.
                await self._prepare(True, deadline)
                number = self.numbers.take(losses)
                try:
                    with self.numbers.hold(number):
                        return await self.send(await self._sign(op, number, None), check, deadline, new=True)
                except NumberTakenError:
                    losses += 1
                pause = secrets.randbelow(2 ** min(losses, 9)) / 1000
                await asyncio.sleep(min(pause, deadline - time.monotonic()))

    async def send(self, request: SignedRequest, check: bool, deadline: float, new: bool = False) -> Receipt:
        number, since = request["number"], self._unsettled.get(request["signature"], 0)
        strict = self._signs_outcomes or self._must_sign_outcomes
        delivery = Delivery(self._cluster, request, since, strict, contested=new or self.numbers.shared)
        try:
            with self.numbers.hold(number):
                await self.numbers.await_turn(number, deadline)
                async with self._connections.enter(deadline):
                    await self._waves.join(self._connections.inside)
                    outcome = await delivery.run(deadline)
        except PbftError as error:  # Errors are not signed, so they leave the outcome unknown.
            if is_lost_number(error):
                self.numbers.lose(collided=False)
            raise UnknownOutcomeError(request, error) from error
        self._unsettled.pop(request["signature"], None)
        if isinstance(outcome, Loss):
            self.numbers.lose(collided=outcome is Loss.TAKEN)
            reason = outcome.value.format(number)
            raise NumberTakenError(f"{self._client} {reason}, so this request will never be executed: make a new one")
        self.numbers.succeed(number, delivery.hint)
        if check and outcome.result is None:
            cause = RefusedError("DATA_LOSS", "it was executed, but no endpoint has returned its result")
            raise UnknownOutcomeError(request, cause) from cause
        if check:
            check_result(outcome.op, outcome)
        return outcome

    async def learn_numbers(self, deadline: float) -> None:
        self._signs_outcomes, number = await self._cluster.call(deadline, self._next_number_at)
        if number >= _NUMBER_LIMIT - 2 * self._cluster.config.client_window:
            raise ConfigError(f"{self._client} has used up its numbers or has been retired: use another client id")
        self.numbers.learn(number)

    @property
    def _must_sign_outcomes(self) -> bool:
        return self._cluster.config.rules_version >= _OUTCOMES_SINCE

    async def _next_number_at(self, endpoint: Endpoint) -> tuple[bool, int]:
        """Return whether the replicas sign outcomes, and the id's next number."""
        cluster, client = self._cluster, self._client.encode()
        await cluster.reconfirm_at(endpoint)
        try:
            return True, Reader((await cluster.ask_at(endpoint, Question(Subject.PROGRESS, client))).result).uint(8)
        except RefusedError as error:
            if self._must_sign_outcomes or error.code != "INVALID_ARGUMENT":
                raise
        return False, Reader((await cluster.ask_at(endpoint, Question(Subject.NUMBERS, client))).result[8:]).uint(8)

    async def _prepare(self, needs_number: bool, deadline: float) -> None:
        """Confirm the members, and learn the numbers. If this fails, the caller knows that nothing was sent."""
        if self._cluster.closed or time.monotonic() >= deadline:
            await self._cluster.confirm(deadline)  # It fails at once, with the right error.
        if self._cluster.confirmed and not (needs_number and self.numbers.stale):
            return
        async with self._preparing.enter(deadline):  # Concurrent calls share one question.
            if needs_number and self.numbers.stale:
                await self.learn_numbers(deadline)
            elif not self._cluster.confirmed:
                await self._cluster.confirm(deadline)

    async def _sign(self, op: bytes, number: int, chosen: int | None) -> SignedRequest:
        check_number(number)
        # Without a session, a program that restarts and chooses the same number signs the same request.
        session = 1 + secrets.randbelow((1 << 32) - 1) if chosen is None else 0
        since = self._cluster.executed
        request = await sign_request(self._key, self._cluster.members.cluster, self._client, number, session, op)
        self._unsettled[request["signature"]] = since
        if len(self._unsettled) > _MAX_UNSETTLED:
            del self._unsettled[next(iter(self._unsettled))]
        return request
