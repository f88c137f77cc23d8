"""Signs and submits the requests of one client id."""

import secrets
import threading

from ._answer import Subject
from ._cluster import Cluster
from ._encoding import Reader
from ._errors import ConfigError, NumberTakenError, PbftError, UnavailableError, UnknownOutcomeError
from ._key import Key, SignedRequest, sign_request
from ._numbers import Numbers, remaining
from ._outcome import deliver, is_lost_number
from ._receipt import Receipt

_NUMBER_LIMIT = 1 << 53


def check_number(number: int) -> None:
    if not 0 <= number < _NUMBER_LIMIT:
        raise ConfigError(f"a request number must be a whole number below 2^53, got {number}")


class Writer:
    """One client id, shared by all threads. The argument `chosen` is the caller's own number, if there is one."""

    def __init__(self, cluster: Cluster, key: Key, client: str) -> None:
        self._cluster, self._key, self._client = cluster, key, client
        self._session = 1 + secrets.randbelow((1 << 32) - 1)
        self._learning = threading.Lock()
        self.numbers = Numbers(cluster.config.client_window)

    def sign(self, op: bytes, chosen: int | None, deadline: float) -> SignedRequest:
        self._prepare(chosen, deadline)
        return self._sign(op, self.numbers.take() if chosen is None else chosen, chosen)

    def submit(self, op: bytes, chosen: int | None, deadline: float) -> Receipt:
        while True:
            self._prepare(chosen, deadline)
            if not self._cluster.confirmed:
                self._cluster.confirm(deadline)  # If this fails, the caller knows that nothing was sent.
            try:
                with self.numbers.hold(chosen) as number:
                    return self.send(self._sign(op, number, chosen), deadline)
            except NumberTakenError:
                if chosen is not None:
                    raise

    def send(self, request: SignedRequest, deadline: float) -> Receipt:
        with self.numbers.hold(request["number"]) as number:
            try:
                self.numbers.await_turn(number, deadline)
                receipt = deliver(self._cluster, request, deadline)
            except NumberTakenError:
                self.numbers.lose(number)
                raise
            except PbftError as error:  # Errors are not signed, so they leave the outcome unknown.
                if is_lost_number(error):
                    self.numbers.lose(number)
                raise UnknownOutcomeError(request, error) from error
            self.numbers.settle(number)
            return receipt

    def learn_numbers(self, deadline: float) -> None:
        """Make sure that later numbers were still unused at the time of this call."""
        answer = self._cluster.ask(deadline, Subject.NUMBERS, self._client.encode())
        number = Reader(answer.result[8:]).uint(8)
        if number >= _NUMBER_LIMIT - 2 * self._cluster.config.client_window:
            raise ConfigError(f"{self._client} has used up its numbers or has been retired: use another client id")
        self.numbers.learn(number)

    def _prepare(self, chosen: int | None, deadline: float) -> None:
        if chosen is not None:
            check_number(chosen)
            return
        # Only one thread asks, because the requests of the first would keep changing the answer for the others.
        if not self._learning.acquire(timeout=remaining(deadline)):
            raise UnavailableError("there was no verified answer in time")
        try:
            if self.numbers.stale:
                self.learn_numbers(deadline)
        finally:
            self._learning.release()

    def _sign(self, op: bytes, number: int, chosen: int | None) -> SignedRequest:
        # Without a session, a program that restarts and chooses the same number signs the same request.
        session = self._session if chosen is None else 0
        return sign_request(self._key, self._cluster.members.cluster, self._client, number, session, op)
