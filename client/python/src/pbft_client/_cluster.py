"""What a client knows about a cluster. Every response is verified here, and updates that knowledge."""

import logging
import math
import threading
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypeVar

from ._answer import Answer, Question, Subject, check_answer
from ._config import Config
from ._errors import PbftError, check
from ._failover import Attempt, Failover, HedgeBudget
from ._key import Key, SignedRequest
from ._members import Members, max_faulty, quorum
from ._message import Message
from ._receipt import Receipt, check_receipt
from ._transport import Cancellation, Endpoint, Transport, UnexpectedKeyError

PATIENCE = 1.0
_CONFIRMATION_LIFETIME = 5  # For how many seconds a quorum's answer counts as confirming the members.

# The codes that asking again will not change.
_FINAL = {
    "INVALID_ARGUMENT",
    "UNAUTHENTICATED",
    "PERMISSION_DENIED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "DATA_LOSS",
}

_log = logging.getLogger("pbft_client")
T = TypeVar("T")


class _Confirmation(NamedTuple):
    """What a quorum last signed. The members can be behind this epoch only if it has the same voters."""

    epoch: int = 0
    at: float = -math.inf


class Cluster:
    """The members and the ways to reach them, shared by all threads. Deadlines are values of time.monotonic."""

    def __init__(self, config: Config, key: Key | None, name: str, urls: Sequence[str]) -> None:
        self.config, self.key, self.name = config, key, name
        self.members = Members.of(config)
        self.executed = 0  # The highest batch that is known to have been executed.
        self.closed = threading.Event()
        self._relays = list(dict.fromkeys(Endpoint(url.rstrip("/")) for url in urls))
        self._transport = Transport(direct=not urls)
        self._lock = threading.Lock()  # It keeps the members and the confirmation from moving backwards.
        self._confirmation = _Confirmation()
        self._hedges = HedgeBudget()
        self._preferred: Endpoint | None = None

    def close(self) -> None:
        self.closed.set()
        self._transport.close()

    def call(self, deadline: float, attempt: Attempt[T], patience: float = PATIENCE, can_order: bool = False) -> T:
        """Make attempts until one succeeds. can_order says whether the caller can submit a question instead."""

        def refusals_needed(code: str) -> float:
            voters = len(self.members.voters)
            if code == "FAILED_PRECONDITION" and can_order:
                return len(self._relays) or max_faulty(voters) + 1
            return (len(self._relays) or quorum(voters)) if code in _FINAL else math.inf

        def observed(endpoint: Endpoint, cancellation: Cancellation) -> T:
            try:
                return attempt(endpoint, cancellation)
            except Exception as error:
                if not cancellation.cancelled:
                    _log.info("%s: %r", endpoint.url, error)
                if isinstance(error, UnexpectedKeyError):
                    # A stranger may be the replica's successor. A harmless question lets it prove that.
                    try:
                        self._probe(Endpoint(endpoint.url), cancellation)
                    except PbftError as cause:
                        raise UnexpectedKeyError(f"{error}, and is not a proven successor: {cause}") from cause
                raise

        failover = Failover(self._endpoints, observed, refusals_needed, patience, self._hedges)
        value, self._preferred = failover.run(deadline, self.closed)
        return value

    def ask(self, deadline: float, subject: Subject, op: bytes, patience: float = PATIENCE) -> Answer:
        def attempt(endpoint: Endpoint, cancellation: Cancellation) -> Answer:
            if subject in (Subject.LOG, Subject.EVENTS):
                self.reconfirm_at(endpoint, cancellation)
            return self._ask_at(endpoint, Question(subject, op), cancellation)

        return self.call(deadline, attempt, patience, can_order=subject == Subject.READ and self.key is not None)

    def rotate(self) -> None:
        """Make the next call begin with another endpoint."""
        first, *others = self._endpoints()
        if others and first == self._preferred:
            self._preferred = others[0]

    def confirm(self, deadline: float) -> Answer:
        """Have a quorum confirm the members."""
        return self.call(deadline, self._probe)

    @property
    def confirmed(self) -> bool:
        """Whether a quorum has answered recently. If not, f+1 signatures might come from retired keys."""
        # The monotonic clock may stand still while the machine sleeps.
        return abs(time.time() - self._confirmation.at) < _CONFIRMATION_LIFETIME

    def reconfirm_at(self, endpoint: Endpoint, cancellation: Cancellation) -> None:
        """Precede each attempt that relies on f+1 signatures, since a call may outlast any number of changes."""
        if not self.confirmed:
            self._probe(endpoint, cancellation)

    def submit_at(self, endpoint: Endpoint, request: SignedRequest, cancellation: Cancellation) -> Receipt:
        """Submit a request, and return the receipt for its number."""
        response = self._post(endpoint, "/v1/submit", dict(request, prove=True), cancellation)
        return self._receipt_in(response, request["client"], request["number"])

    def receipt_at(self, endpoint: Endpoint, client: str, number: int, cancellation: Cancellation) -> Receipt:
        response = self._prove(endpoint, Question(Subject.RECEIPT, client.encode(), number), cancellation)
        return self._receipt_in(response, client, number)

    def _receipt_in(self, response: Message, client: str, number: int) -> Receipt:
        receipt = check_receipt(*self._open(response, "receipt"))
        check((receipt.client, receipt.number) == (client, number), "the receipt is for another request")
        with self._lock:
            self.executed = max(self.executed, receipt.batch)
        return receipt

    def _probe(self, endpoint: Endpoint, cancellation: Cancellation) -> Answer:
        """Ask for the numbers of the empty client id. Every key may do so, and no write interferes with it."""
        return self._ask_at(endpoint, Question(Subject.NUMBERS, b""), cancellation)

    def _ask_at(self, endpoint: Endpoint, question: Question, cancellation: Cancellation) -> Answer:
        at = time.time()
        members, document = self._open(self._prove(endpoint, question, cancellation), "answer")
        answer = check_answer(members, document, question, self.name)
        has_quorum = len(answer.signers) >= quorum(len(members.voters))
        with self._lock:
            self.executed = max(self.executed, answer.batch)
            if has_quorum and answer.epoch >= self._confirmation.epoch:
                self._confirmation = _Confirmation(answer.epoch, at)
        return answer

    def _prove(self, endpoint: Endpoint, question: Question, cancellation: Cancellation) -> Message:
        return self._post(endpoint, "/v1/prove", question.encode(self.members.cluster, self.key), cancellation)

    def _post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], cancellation: Cancellation) -> Message:
        return self._transport.post(endpoint, path, dict(body, proofs_after=self.members.epoch), cancellation)

    def _open(self, response: Message, field: str) -> tuple[Members, Message]:
        """Return the members that must have signed the document in a field, and that document."""
        check(response.has(field), f"the response has no {field}")
        document = response.message(field)
        reached = self.members.follow(document)
        with self._lock:
            if reached.epoch > self.members.epoch:
                self.members = reached
            epoch, latest = document.uint("epoch"), max(self.members.epoch, self._confirmation.epoch)
            check(epoch >= latest, f"the {field} is from epoch {epoch}, but epoch {latest} has begun")
            # Without its proof, a later epoch may have retired keys that we count. Only a file cannot know its epoch.
            check(epoch == self.members.epoch or not self.members.chain, f"the proof of epoch {epoch} is missing")
            return self.members, document

    def _endpoints(self) -> list[Endpoint]:
        endpoints = self._relays or self._replica_endpoints()
        start = next((i for i, endpoint in enumerate(endpoints) if endpoint == self._preferred), 0)
        # An endpoint that withholds proofs must not stay the favourite, or we would never learn of new addresses.
        if self._confirmation.epoch > self.members.epoch:
            start += 1
        return endpoints[start:] + endpoints[:start]

    def _replica_endpoints(self) -> list[Endpoint]:
        """List each voter under its address in the file, which may be a tunnel, and under the one on record."""
        members, endpoints = self.members, []
        for i, key in members.voters.items():
            for replica in filter(None, (*self.config.replicas[i : i + 1], members.replicas[i])):
                host = f"[{replica.host}]" if ":" in replica.host else replica.host
                endpoints.append(Endpoint(f"https://{host}:{replica.port}", key))
        return list(dict.fromkeys(endpoints))
