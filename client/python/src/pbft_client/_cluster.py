"""What a client knows about a cluster. Every response is verified here, and updates that knowledge."""

import asyncio
import itertools
import math
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import NamedTuple, TypeVar

from ._answer import Question, Subject, check_answer
from ._config import Config
from ._errors import PbftError, RefusedError, UnknownSignersError, VerificationError, check
from ._failover import Attempt, Attempts, Failover, HedgeBudget, Plan, detach, log
from ._key import Key
from ._lineage import Lineage
from ._members import Members, max_faulty, quorum
from ._message import Message
from ._pacer import Pacer
from ._proof import chain_steps, with_chain
from ._ranking import Ranking
from ._receipt import check_receipt
from ._reports import Reports
from ._results import Answer, Receipt
from ._tokens import Tokens
from ._too_old import explain_too_old
from ._transport import Endpoint, Transport, UnexpectedKeyError
from ._turns import Turns

PATIENCE = 1.0
_CONFIRMATION_LIFETIME = 5  # For how many seconds a quorum's answer counts as confirming the members.
_REFRESH_INTERVAL = 2
_PROBE_TIMEOUT = 5
_FIRST_CONTACT = 2  # How long the first calls wait to learn which replica is nearest.
_SIGNED_BY_A_QUORUM = (Subject.READ, Subject.NUMBERS, Subject.KEY)  # These answers confirm the members themselves.
_OUTDATED = (
    "the configuration file is out of date, and may not work after a restart, because %s; get a fresh copy of "
    "pbft.yaml from an operator whom you trust, but keep the founding file, which audits need"
)

# The codes that asking again will not change.
FINAL = {
    "INVALID_ARGUMENT",
    "UNAUTHENTICATED",
    "PERMISSION_DENIED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "DATA_LOSS",
}

T = TypeVar("T")


class _Confirmation(NamedTuple):
    """What a quorum last signed. The members can be behind this epoch only if it has the same voters."""

    epoch: int = 0
    at: float = -math.inf


class _Progress(NamedTuple):
    """A batch that has been executed. A seal may use its number again, so any batch of a later epoch supersedes it."""

    epoch: int = 0
    batch: int = 0


class Cluster:
    """The members and the ways to reach them. Deadlines are values of time.monotonic."""

    def __init__(self, file: Config, members: Members, key: Key | None, name: str, relays: Sequence[Endpoint]) -> None:
        self.key, self.name, self.direct = key, name, not relays
        self.closed = False
        self._calls = 0  # How many reads and writes are in flight.
        self._file = self.config = file
        self._relays = list(relays)
        self._transport = Transport(self.direct)
        self._confirmation = _Confirmation()
        self._reconfirming: dict[Endpoint, asyncio.Lock] = {}
        self._progress = _Progress()
        self._hedges, self._ranking = HedgeBudget(), Ranking()
        self._pacer = Pacer()
        self._lineage = Lineage(members, len(self._relays), self._pacer)
        self._tokens = Tokens(key, members.cluster)
        self._reports = Reports(self._transport, key, members.cluster)
        self._refresher: asyncio.Task[None] | None = None
        self._probes: set[asyncio.Task[bool]] = set()
        self._surveyed = -1  # The last epoch for which all endpoints have been probed.
        self._in_contact = asyncio.Event()  # It is set once a handshake has ended, or all have failed.
        self._outdated = ""  # Why the file is out of date, once the client has warned of that.
        self._adopt(members)

    def start(self) -> None:
        if self.direct and not self.closed:
            self._refresher = asyncio.create_task(self._refresh())

    def close(self) -> None:
        self.closed = True
        self._transport.close()
        if self._refresher:
            self._refresher.cancel()
        for probe in self._probes:
            probe.cancel()

    async def call(
        self,
        deadline: float,
        attempt: Attempt[T],
        *,
        cost: int = 0,
        patience: float | None = None,
        declines: bool = False,
        turns: Turns | None = None,
        attempts: Attempts | None = None,
    ) -> T:
        """Make attempts until one succeeds.

        Args:
            cost: How many times as long as a probe an attempt should take, or 0 if that cannot be said.
            declines: Whether the call ends once a correct endpoint has declined it with FAILED_PRECONDITION.
            turns: The series of calls to which this one belongs, if a valid answer may turn out to be useless.
            attempts: Where to record the attempts, for callers whose time runs out before the call's.
        """
        weak_quorum = len(self._relays) or max_faulty(len(self.members.voters)) + 1

        def refusals_needed(code: str) -> float:
            if code == "FAILED_PRECONDITION" and declines:
                return weak_quorum
            return self.enough_refusals if code in FINAL else math.inf

        async def observed(endpoint: Endpoint) -> T:
            began = time.monotonic()
            try:
                if not cost:
                    return await attempt(endpoint)
                with self._ranking.observe(endpoint, cost, self._calls):
                    value = await attempt(endpoint)
            except UnexpectedKeyError as error:
                await self._meet_stranger(endpoint, error)
                raise
            except UnknownSignersError:
                await self._ask_for_members(endpoint)
                raise

            self._hedges.served(time.monotonic() - began)
            return value

        if self.direct and not self._in_contact.is_set():
            await self._make_contact(deadline)
        patience = patience or self._hedges.stretch(PATIENCE)
        plan = Plan(
            endpoints=lambda: self._ranking.order(self.endpoints),
            attempt=observed,
            refusals_needed=refusals_needed,
            weak_quorum=weak_quorum,
            patience=patience,
            hedges=self._hedges,
            ranking=self._ranking,
            closed=lambda: self.closed,
            turns=turns,
        )
        self._calls += bool(cost)
        try:
            return await Failover(plan, attempts).run(deadline)
        finally:
            self._calls -= bool(cost)

    async def confirm(self, deadline: float) -> None:
        """Have a quorum confirm the members."""
        await self.call(deadline, self._probe)

    @property
    def unsealed(self) -> bool:
        """Whether nothing shows that the cluster was ever sealed or restored, which uses batch numbers again."""
        return self._file.epoch == 0 and self._epoch == self.members.epoch

    @property
    def enough_refusals(self) -> int:
        """How many endpoints must refuse something before the client stops asking for it."""
        return len(self._relays) or quorum(len(self.members.voters))

    def note_executed(self, epoch: int, batch: int) -> None:
        """Record a batch that a verified document names."""
        self._progress = max(self._progress, _Progress(epoch, batch))

    @property
    def executed(self) -> int:
        """The highest batch that is known to have been executed in the cluster's current history."""
        return self._progress.batch

    @property
    def confirmed(self) -> bool:
        """Whether a quorum has answered recently. If not, f+1 signatures might come from retired keys."""
        return self._was_confirmed(time.time())

    async def reconfirm_at(self, endpoint: Endpoint) -> None:
        """Have a quorum confirm the members, unless one has done so recently. Concurrent calls share a question."""
        now = time.time()
        if self._was_confirmed(now):
            return

        async with self._reconfirming.setdefault(endpoint, asyncio.Lock()):
            if not self._was_confirmed(now):
                await self._probe(endpoint)

    async def whole_proof(self, verified: Receipt | Answer, deadline: float) -> str:
        """Return a proof with the chain that leads to it from the founding file."""
        while self._lineage.settled < verified.epoch and time.monotonic() < deadline:
            if not self._probes:
                self._survey(verified.epoch)
            if not self._probes:
                break
            await asyncio.wait(self._probes, timeout=deadline - time.monotonic(), return_when=asyncio.FIRST_COMPLETED)
        chain = await self._lineage.encode(verified.epoch, isinstance(verified, Receipt), deadline)
        return with_chain(verified.proof, chain)

    async def post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], token: str = "") -> Message:
        """Make a call whose response may have only f+1 signatures."""
        # A write needs no token, but without one, its connection would count as a stranger's, which anybody can oust.
        token = token or await self._tokens.for_replica(endpoint)
        response = await self._post(endpoint, path, body, token)

        # The endpoint may have held the response back for as long as it takes to retire and steal those keys.
        await self.reconfirm_at(endpoint)
        return response

    async def ask_at(self, endpoint: Endpoint, question: Question) -> Answer:
        at = time.time()
        return await self.answer_in(await self._prove(endpoint, question), question, asked_at=at)

    async def receipt_at(self, endpoint: Endpoint, client: str, number: int) -> Receipt:
        response = await self._prove(endpoint, Question(Subject.RECEIPT, client.encode(), number))
        return await self.receipt_in(response, client, number)

    async def answer_in(
        self, response: Message, question: Question, field: str = "answer", asked_at: float = 0
    ) -> Answer:
        """Verify an answer. asked_at is when the question's nonce was sent, or 0 if that is not a fresh one."""
        document = await self._open(response, field)
        answer = check_answer(self.members, document, question, self.name)
        if asked_at and len(answer.signers) >= quorum(len(self.members.voters)):
            # The answer to a long poll must not replace a more recent confirmation.
            confirmation = _Confirmation(answer.epoch, asked_at)
            self._confirmation = max(self._confirmation, confirmation) if self.confirmed else confirmation
        self._accept(answer)
        return answer

    async def receipt_in(self, response: Message, client: str, number: int) -> Receipt:
        document = await self._open(response, "receipt")
        # This comes first, because the client id would be hashed for every signature, however long it is.
        named = document.string("client"), document.uint("number")
        check(named == (client, number), "the receipt is for another request")

        receipt = check_receipt(self.members, document)
        self._accept(receipt)
        return receipt

    @property
    def _epoch(self) -> int:
        return max(self.members.epoch, self._confirmation.epoch)

    def _was_confirmed(self, at: float) -> bool:
        """Report whether a quorum has confirmed the members shortly before a time, or since."""
        # This is the wall clock, because the monotonic one may stand still while the machine sleeps.
        return at - _CONFIRMATION_LIFETIME < self._confirmation.at < time.time() + _CONFIRMATION_LIFETIME

    async def _open(self, response: Message, field: str) -> Message:
        """Return the document in a field, after following its chain."""
        check(response.has(field), f"the response has no {field}")
        document = response.message(field)
        signers = [signature.uint("replica") for signature in document.messages("signatures")]
        check(len(set(signers)) == len(signers), f"the {field} repeats a signer")  # Invalid signatures are expensive.

        epoch = document.uint("epoch")
        if epoch > self.members.epoch:
            for size, proofs in chain_steps(document.string("chain")):
                await self._pacer.run(size, partial(self._follow, proofs, epoch))
        check(epoch >= self._epoch, f"the {field} is from epoch {epoch}, but epoch {self._epoch} has begun")
        return document

    def _follow(self, proofs: list[bytes], epoch: int) -> None:
        """Adopt what a part of a chain proves, so that an attempt which runs out of time has not been in vain."""
        reached = self.members.follow(proofs, epoch)
        if reached is not self.members:
            self._adopt(reached)

    def _accept(self, verified: Receipt | Answer) -> None:
        # An epoch without a proof, as after a seal, may have retired keys that we count. Only a quorum can tell.
        if verified.epoch > self._epoch:
            self._confirmation = _Confirmation(self._confirmation.epoch)
            raise VerificationError(f"the proof of epoch {verified.epoch} is missing")
        self.note_executed(verified.epoch, verified.batch)

    def _adopt(self, members: Members) -> None:
        settings = members.chain[-1].epoch.settings if members.chain else None
        version = max(Message(settings or {}).uint("rules_version"), self.config.rules_version)
        self.config = replace(self._file, epoch=members.epoch, replicas=members.replicas, rules_version=version)
        self.members = members
        self._lineage.advance(members)
        self._reconfirming.clear()
        self.endpoints = self._relays or self._replica_endpoints()

        if not self._outdated and (reason := members.outdates(self._file)):
            self._outdated = reason
            log.warning(_OUTDATED, reason)

    async def _post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], token: str = "") -> Message:
        known = max(self.members.epoch, self._lineage.settled)
        return await self._transport.post(endpoint, path, {"proofs_after": known, **body}, token)

    async def _prove(self, endpoint: Endpoint, question: Question, **more: object) -> Message:
        post = self._post if question.subject in _SIGNED_BY_A_QUORUM else self.post
        token = await self._tokens.for_replica(endpoint)
        body = await question.encode(self.members.cluster, None if token else self.key)
        try:
            return await post(endpoint, "/v1/prove", body | more, token)
        except RefusedError as refusal:
            raise explain_too_old(refusal, question.subject, self.direct) from None

    async def _probe(self, endpoint: Endpoint) -> None:
        """Ask for the numbers of the empty client id. Every key may do so, and no write interferes with it."""
        question, at, began = Question(Subject.NUMBERS, b""), time.time(), time.monotonic()
        progress = self._progress
        response = await self._prove(endpoint, question, proofs_after=self._lineage.settled)
        duration = time.monotonic() - began
        answer = await self.answer_in(response, question, asked_at=at)

        # Every quorum includes a replica that has the batch, unless a seal has lost it. That seal has also used the
        # epoch's number again, which happens if no survivor knew of the epoch.
        document = response.message("answer")
        lost = all(signature.uint("n") < progress.batch for signature in document.messages("signatures"))
        if lost and self._progress == progress:
            self._progress = _Progress(answer.epoch, answer.batch)

        if endpoint in self.endpoints:
            self._ranking.probed(endpoint, duration)
            if self._lineage.settled < answer.epoch:
                await self._lineage.hear(endpoint.name, answer.epoch, document.string("chain"))

    async def _meet_stranger(self, endpoint: Endpoint, error: UnexpectedKeyError) -> None:
        """A stranger may be the replica's successor. A harmless question lets it prove that."""
        try:
            await self._probe(Endpoint(endpoint.url))
        except PbftError as cause:
            foreign = isinstance(cause, RefusedError) and cause.code == "UNAUTHENTICATED"
            kind = UnknownSignersError if foreign or isinstance(cause, UnknownSignersError) else UnexpectedKeyError
            raise kind(f"{error}, and is not a proven successor: {cause}") from cause

    async def _ask_for_members(self, endpoint: Endpoint) -> None:
        with suppress(PbftError):  # The unknown signers are the error to report.
            await self._reports.fetch(endpoint)
        if reported := self._reports.news(self.members, self._epoch):
            self._adopt(reported)

    async def _make_contact(self, deadline: float) -> None:
        """Connect to all replicas, and wait for the quickest. Half of the time is left for attempts that say more."""
        self._survey(0)
        with suppress(TimeoutError):
            async with asyncio.timeout(min(_FIRST_CONTACT, (deadline - time.monotonic()) / 2)):
                if self._probes:
                    await self._in_contact.wait()

    async def _greet(self, endpoint: Endpoint) -> None:
        """Make the connection for a probe. The first one to be ready goes to the waiting calls instead."""
        await self._transport.open(endpoint)
        if not self._in_contact.is_set():
            self._ranking.connected_first(endpoint)
            self._in_contact.set()
            await self._transport.open(endpoint)

    def _survey(self, epoch: int) -> None:
        """Begin to probe all endpoints, for their distances and their chains, at most once for each epoch."""
        if self._surveyed < epoch and not self.closed:
            self._surveyed = epoch
            for endpoint in self._ranking.order(self.endpoints):
                probe = asyncio.create_task(self._try_probe(endpoint, greet=not self._in_contact.is_set()))
                self._probes.add(probe)
                probe.add_done_callback(self._end_probe)

    def _end_probe(self, probe: asyncio.Task[bool]) -> None:
        self._probes.discard(probe)
        if not self._probes:
            self._in_contact.set()

    async def _try_probe(self, endpoint: Endpoint, greet: bool = False) -> bool:
        try:
            async with asyncio.timeout(_PROBE_TIMEOUT):
                if greet:
                    await self._greet(endpoint)
                await self._probe(endpoint)
        except Exception as error:
            detach(error)
            log.debug("%s: %r", endpoint.url, error)
            return False
        return True

    async def _refresh(self) -> None:
        """Probe the replicas in turn. An idle client could otherwise lose a cluster whose addresses all change."""
        for turn in itertools.count():
            await asyncio.sleep(_REFRESH_INTERVAL)
            self._survey(0)

            # The probe needs a task of its own, because its response is charged until that ends.
            probe = asyncio.create_task(self._try_probe(self.endpoints[turn % len(self.endpoints)]))
            if not await probe and not self.confirmed:
                with suppress(PbftError):  # The next call will report it.
                    await self.confirm(time.monotonic() + _PROBE_TIMEOUT)

    def _replica_endpoints(self) -> list[Endpoint]:
        """List each voter under its address in the file, which may be a tunnel, and under the one on record."""
        members, endpoints = self.members, []
        for i, key in members.voters.items():
            for replica in filter(None, (*self._file.replicas[i : i + 1], members.replicas[i])):
                host = f"[{replica.host}]" if ":" in replica.host else replica.host
                endpoints.append(Endpoint(f"https://{host}:{replica.port}", key))
        return list(dict.fromkeys(endpoints))
