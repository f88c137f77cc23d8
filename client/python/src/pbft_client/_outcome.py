"""Finds out what has become of a request."""

import enum
from dataclasses import replace
from typing import TypeVar

from ._answer import Question, Subject
from ._cluster import FINAL, Cluster
from ._encoding import from_base64, u8, u64
from ._errors import PbftError, RefusedError
from ._failover import Attempt
from ._key import OPERATION, READ, Key
from ._message import Message
from ._request import has_other_signer, signed_session, with_signature
from ._results import Receipt, SignedRequest
from ._transport import Endpoint, KeysFullError
from ._turns import Turns

WRITE_COST = 3  # A write takes about as long as this many probes.
_NEVER, _EXECUTED = u8(0), u8(1)
_IN_A_GROUP = bytes(4)  # The second half of a group's signed session.
_BUSY = {"RESOURCE_EXHAUSTED", "UNAVAILABLE"}  # An endpoint that says so is not asked further questions.
# When a question about a number fails with these codes, the reason for refusing the request is the better error.
_NO_NEWS = FINAL - {"OUT_OF_RANGE"}

T = TypeVar("T")


class Loss(enum.Enum):
    """The proven reason why a request has not been executed, and never will be."""

    TAKEN = "has used the number {} for another request"
    CLOSED = "has closed the number {} without using it"


def is_lost_number(error: object) -> bool:
    """Report whether an error claims that a request's number is closed or used."""
    return isinstance(error, RefusedError) and error.code in ("OUT_OF_RANGE", "ALREADY_EXISTS")


class Delivery:
    """Sends one request until its outcome is proven.

    A receipt does not name the session, so it may be for another process's identical operation. The signed outcome
    of the number tells the two apart.

    Args:
        strict: Whether the replicas are known to sign outcomes, which needs version 4 of the rules.
        contested: Whether, without an outcome, the receipt for a closed number may well be another process's.
        grouped: Whether the request has also been signed in a group, under the same number and named session.
    """

    def __init__(
        self,
        cluster: Cluster,
        key: Key,
        request: SignedRequest,
        strict: bool,
        contested: bool,
        kind: int = OPERATION,
        grouped: bool = False,
    ) -> None:
        self._grouped = grouped
        self._kind = kind
        self._cluster = cluster
        self._key = key
        self._strict = strict
        self._contested = contested
        self._session, self._unique = signed_session(cluster.members.cluster, request)
        self.request = request
        self.executed = False  # Whether the execution is proven, which is possible even if no receipt is to be had.
        self.hint = 0  # The id's next number, according to the endpoint.
        self.no_room = ""  # What an endpoint has said about a lack of room for the request's idempotency key.

    async def sign_again(self) -> None:
        """Replace the signature of another key with ours."""
        if self._has_other_signer():
            self.request = await with_signature(self._key, self._cluster.members.cluster, self.request)

    async def run(self, deadline: float, turns: Turns | None) -> Receipt | Loss:
        """Return the request's receipt, or how it has lost its number. After an error, its outcome is unknown."""
        try:
            return await fullest_receipt(self._cluster, deadline, self._attempt, WRITE_COST, turns)
        except RefusedError as refusal:
            if self._shows_number_taken(refusal):
                return Loss.TAKEN
            raise self._with_advice(refusal) from None

    def _shows_number_taken(self, refusal: RefusedError) -> bool:
        """Report whether to believe a refusal which says that another request has the number.

        Refusals are not signed. A direct client gets one only from a quorum, over connections that are pinned to its
        keys, but relays could all invent it.
        """
        # If the rules are older than our file says, correct replicas take our own group for another's request.
        may_be_ours = self._grouped or self.executed
        return refusal.code == "ALREADY_EXISTS" and self._cluster.direct and not may_be_ours

    def _with_advice(self, refusal: RefusedError) -> RefusedError:
        """Say what to do if a stored request may have been refused because its key has been replaced since."""
        if refusal.code not in ("UNAUTHENTICATED", "PERMISSION_DENIED") or not self._has_other_signer():
            return refusal
        advice = "another key has signed it; if that key was yours, send it with sign_again=True"
        return RefusedError(refusal.code, f"{advice}; {refusal}")

    async def _attempt(self, endpoint: Endpoint) -> Receipt | Loss:
        body = dict(self.request, prove=True)
        if "idempotency_key" not in body:
            body.pop("since", None)  # It is not signed then, and only the question about the outcome needs it.
        if self._kind == READ:
            body["kind"] = "REQUEST_KIND_READ"
        try:
            response = await self._cluster.post(endpoint, "/v1/submit", body)
        except RefusedError as refusal:
            return await self._investigate(endpoint, refusal)

        own = (response.string("client"), response.uint("number")) == (self.request["client"], self.request["number"])
        if response.flag("repeated") and not (own and response.has("receipt")):
            return await self._investigate(
                endpoint, RefusedError("ALREADY_EXISTS", "the request is said to be a repeat")
            )

        receipt = await self._cluster.receipt_in(response, self.request["client"], self.request["number"])
        self.hint = response.uint("next")
        if self._unique and (self._strict or response.has("outcome")):
            if loss := await self._loss(endpoint, response):
                return loss
        return receipt if self._has_our_op(receipt) else Loss.TAKEN

    async def _investigate(self, endpoint: Endpoint, refusal: RefusedError) -> Receipt | Loss:
        """Look behind a refusal. Whatever its reason, an earlier attempt may have been executed."""
        if isinstance(refusal, KeysFullError):
            self.no_room = str(refusal)
        elif refusal.code in _BUSY:
            raise refusal

        try:
            return await self._settle(endpoint, refusal)
        except RefusedError as error:
            if error.code not in _NO_NEWS:
                raise
        raise refusal

    async def _settle(self, endpoint: Endpoint, refusal: RefusedError) -> Receipt | Loss:
        ambiguous = False
        try:
            if loss := await self._loss(endpoint, Message({})):
                return loss
        except RefusedError as error:
            # Replicas that sign no outcomes leave only the receipt to go by.
            if error.code != "INVALID_ARGUMENT" or (self._strict and self._unique):
                raise
            ambiguous = self._unique and (self._contested or refusal.code == "ALREADY_EXISTS")

        receipt = await self._cluster.receipt_at(endpoint, self.request["client"], self.request["number"])
        if not self._has_our_op(receipt):
            return Loss.TAKEN
        if ambiguous:
            raise refusal
        return receipt

    async def _loss(self, endpoint: Endpoint, response: Message) -> Loss | None:
        """Return the loss that the number's outcome proves. If there is none, the operation in the receipt decides."""
        outcome = await self._outcome(endpoint, response)
        if outcome == _NEVER:
            return Loss.CLOSED
        if outcome in (_EXECUTED + self._session, _EXECUTED + self._session[:4] + _IN_A_GROUP):
            self.executed = True

        # Only the first half of a session is the caller's. The other changes with the cluster id, in a restore.
        if self._unique and not outcome.startswith(_EXECUTED + self._session[:4]):
            return Loss.TAKEN
        return None

    async def _outcome(self, endpoint: Endpoint, response: Message) -> bytes:
        """Return the verified outcome of the number. Ask for it, unless the response has it."""
        number = u64(self.request["number"])
        client = self.request["client"].encode()
        if response.has("outcome"):
            question = Question(Subject.OUTCOME, number + u64(0) + client, nonce=bytes(16), needs_proof=False)
            return (await self._cluster.answer_in(response, question, "outcome")).result

        since = int(self.request.get("since") or 0) if self._unique else 0
        answer = await self._cluster.ask_at(endpoint, Question(Subject.OUTCOME, number + u64(since) + client))
        return answer.result

    def _has_our_op(self, receipt: Receipt) -> bool:
        return receipt.kind == self._kind and receipt.op == from_base64(self.request["op"])

    def _has_other_signer(self) -> bool:
        return has_other_signer(self._key, self._cluster.members.cluster, self.request)


async def fullest_receipt(
    cluster: Cluster, deadline: float, attempt: Attempt[T], cost: int = 0, turns: Turns | None = None
) -> Receipt | T:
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
        outcome: Receipt | T = await cluster.call(deadline, insist, cost=cost, turns=turns)
    except PbftError:
        if last_resort is None:
            raise
        outcome = last_resort
    if isinstance(outcome, Receipt):
        return replace(outcome, proof=await cluster.whole_proof(outcome, deadline))
    return outcome
