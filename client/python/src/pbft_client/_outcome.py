"""Finds out what has become of a request."""

import enum
from dataclasses import replace
from typing import TypeVar

from ._answer import Question, Subject
from ._cluster import Cluster
from ._encoding import from_base64, to_base64, u8, u64
from ._errors import PbftError, RefusedError
from ._failover import Attempt
from ._key import OPERATION, signed_session
from ._message import Message
from ._results import Receipt, SignedRequest
from ._transport import Endpoint

_WRITE_COST = 3  # A write takes about as long as this many probes.
_NEVER, _EXECUTED = u8(0), u8(1)

T = TypeVar("T")


class Loss(enum.Enum):
    """The proven reason why a request has not been executed, and never will be."""

    TAKEN = "has used the number {} for another operation"
    CLOSED = "has closed the number {} without using it"


def is_lost_number(error: object) -> bool:
    """Report whether an error claims that a request's number is closed or used."""
    return isinstance(error, RefusedError) and error.code in ("OUT_OF_RANGE", "ALREADY_EXISTS")


class Delivery:
    """Sends one request until its outcome is proven.

    A receipt does not name the session, so it may be for another process's identical operation. The signed outcome
    of the number tells the two apart.

    Args:
        since: A batch that was executed before the request was signed.
        strict: Whether the replicas are known to sign outcomes, which needs version 4 of the rules.
        contested: Whether, without an outcome, the receipt for a closed number may well be another process's.
    """

    def __init__(self, cluster: Cluster, request: SignedRequest, since: int, strict: bool, contested: bool) -> None:
        self._cluster, self._request, self._since, self._strict = cluster, request, since, strict
        self._contested = contested
        # Requests without a session are meant to merge, and larger sessions come from other signers.
        self._unique = 0 < int(request.get("session", 0)) < 1 << 32
        self.hint = 0  # The id's next number, according to the endpoint.

    async def run(self, deadline: float) -> Receipt | Loss:
        try:
            return await fullest_receipt(self._cluster, deadline, self._attempt, _WRITE_COST)
        except RefusedError as error:
            if error.code == "ALREADY_EXISTS" and self._cluster.direct:
                return Loss.TAKEN  # A quorum has said so, over connections that are pinned to its keys.
            raise

    async def _attempt(self, endpoint: Endpoint) -> Receipt | Loss:
        try:
            response = await self._cluster.post(endpoint, "/v1/submit", dict(self._request, prove=True))
        except RefusedError as error:
            if not is_lost_number(error):
                raise
            return await self._investigate(endpoint, error)
        receipt = self._cluster.receipt_in(response, self._request["client"], self._request["number"])
        self.hint = response.uint("next")
        if self._unique and (self._strict or response.has("outcome")):
            if loss := await self._loss(endpoint, response):
                return loss
        return receipt if self._has_our_op(receipt) else Loss.TAKEN

    async def _investigate(self, endpoint: Endpoint, refusal: RefusedError) -> Receipt | Loss:
        """Check the claim that the number is used or closed, which may be the work of an earlier attempt."""
        ambiguous = False
        try:
            if self._unique and (loss := await self._loss(endpoint, Message({}))):
                return loss
        except RefusedError as error:
            if self._strict or error.code != "INVALID_ARGUMENT":
                raise
            ambiguous = self._contested or refusal.code == "ALREADY_EXISTS"
        receipt = await self._cluster.receipt_at(endpoint, self._request["client"], self._request["number"])
        if not self._has_our_op(receipt):
            return Loss.TAKEN
        if ambiguous:
            raise refusal
        return receipt

    async def _loss(self, endpoint: Endpoint, response: Message) -> Loss | None:
        """Return None if the number has executed this very request. Ask, unless the response has the outcome."""
        cluster, request = self._cluster, self._request
        number, client = u64(request["number"]), request["client"].encode()
        if response.has("outcome"):
            question = Question(Subject.OUTCOME, number + u64(0) + client, nonce=bytes(16))
            answer = cluster.answer_in(response, question, "outcome")
        else:
            answer = await cluster.ask_at(endpoint, Question(Subject.OUTCOME, number + u64(self._since) + client))
        if answer.result == _NEVER:
            return Loss.CLOSED
        ours = signed_session(cluster.members.cluster, int(request["session"]), from_base64(request["op"]))
        return None if answer.result == _EXECUTED + ours else Loss.TAKEN

    def _has_our_op(self, receipt: Receipt) -> bool:
        return receipt.kind == OPERATION and to_base64(receipt.op) == self._request["op"]


async def fullest_receipt(cluster: Cluster, deadline: float, attempt: Attempt[T], cost: int = 0) -> Receipt | T:
    """Anybody can replace the result in a receipt with its digest, so return such a receipt only as a last resort."""
    last_resort: Receipt | None = None

    async def insist(endpoint: Endpoint) -> T:
        nonlocal last_resort
        await cluster.reconfirm_at(endpoint)
        found = await attempt(endpoint)
        if isinstance(found, Receipt) and found.result is None:
            last_resort = found
            raise RefusedError("DATA_LOSS", "the receipt lacks the result")
        return found

    try:
        outcome: Receipt | T = await cluster.call(deadline, insist, cost=cost)
    except PbftError:
        if last_resort is None:
            raise
        outcome = last_resort
    if isinstance(outcome, Receipt):
        return replace(outcome, proof=await cluster.whole_proof(outcome, deadline))
    return outcome
