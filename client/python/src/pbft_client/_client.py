"""The public client."""

from __future__ import annotations

import math
import os
import re
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from ._answer import Answer, Subject
from ._cluster import PATIENCE, Cluster
from ._config import Config
from ._encoding import to_bytes
from ._errors import ConfigError, PbftError, RefusedError, UnavailableError, UnknownOutcomeError
from ._feed import Event, Gap, LogEntry, PageState, RawEntry, parse_page
from ._key import Key, SignedRequest
from ._outcome import fullest_receipt, is_lost_number
from ._receipt import Receipt
from ._writer import Writer, check_number

_DEFAULT_TIMEOUT = 30.0
_LONG_POLL = 5  # How long a replica holds the question for a page while there is nothing new.
_REFRESH_INTERVAL = 2


class Client:
    """A client that believes only what enough replicas have signed. Any number of threads may share it.

    Args:
        config: The replicas to trust at first, or the path of pbft.yaml.
        key: The client's key, or the path of its file. Without one, the client cannot submit, and reads with the
            rights of the relay.
        client_id: The key's name, or an id below it such as "alice/billing". Programs that submit at the same time
            need different ids. The default is the name in the key. Without a key, it is the name of the relay's key.
        urls: The base URLs of relays, such as `pbft serve`, to call instead of the replicas.
        timeout: How long a call may take, in seconds. Each call can override it.
    """

    def __init__(
        self,
        config: Config | str | os.PathLike[str],
        key: Key | str | os.PathLike[str] | None = None,
        *,
        client_id: str | None = None,
        urls: Sequence[str] = (),
        timeout: float = _DEFAULT_TIMEOUT,
    ) -> None:
        config = config if isinstance(config, Config) else Config.load(config)
        key = key if key is None or isinstance(key, Key) else Key.load(key)
        self.client_id = client_id or (key.name if key else None) or ""
        if key and not self.client_id:
            raise ConfigError("set client_id to the name to which the key was granted")
        if not all(url.startswith(("http://", "https://")) for url in urls):
            raise ConfigError("urls must be a list of URLs that begin with http:// or https://")
        self._timeout = timeout
        self._cluster = Cluster(config, key, self.client_id.partition("/")[0], urls)
        self._writers: dict[str, Writer] = {}
        if not urls:
            threading.Thread(target=_refresh, args=(self._cluster,), name="pbft-members", daemon=True).start()
            weakref.finalize(self, self._cluster.closed.set)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """End all calls and iterations, and close the connections."""
        self._cluster.close()

    @property
    def config(self) -> Config:
        """The latest members that the client has verified. A later client can start from them."""
        members = self._cluster.members
        return replace(self._cluster.config, epoch=members.epoch, replicas=members.replicas)

    def submit(self, op: str | bytes, *, number: int | None = None, timeout: float | None = None) -> Receipt:
        """Have an operation executed exactly once, and return its receipt.

        For each client id, either choose all numbers yourself or none.

        Raises:
            UnknownOutcomeError: It may have been executed. After any other PbftError, this call has not executed it.
        """
        return self._writer(self.client_id).submit(to_bytes(op), number, self._deadline(timeout))

    def sign(self, op: str | bytes, *, number: int | None = None, timeout: float | None = None) -> SignedRequest:
        """Number and sign an operation without sending it, so that a program can store the request first."""
        return self._writer(self.client_id).sign(to_bytes(op), number, self._deadline(timeout))

    def send(self, request: SignedRequest, *, timeout: float | None = None) -> Receipt:
        """Send a signed request, which may have been sent before, and return its receipt."""
        return self._writer(request["client"]).send(request, self._deadline(timeout))

    def read(self, op: str | bytes, *, timeout: float | None = None) -> Answer:
        """Return the current result of a read-only operation.

        If the replicas cannot agree on it without ordering it, a client with a key submits it instead, perhaps more
        than once. So never pass an operation that changes the state.
        """
        deadline = self._deadline(timeout)
        try:
            return self._cluster.ask(deadline, Subject.READ, to_bytes(op))
        except RefusedError as error:
            if error.code != "FAILED_PRECONDITION":
                raise
        return self._order_read(to_bytes(op), deadline)

    def receipt(self, number: int, *, client_id: str | None = None, timeout: float | None = None) -> Receipt:
        """Return the receipt for an earlier request of this client id, or of another one."""
        check_number(number)
        cluster, client = self._cluster, client_id or self.client_id
        return fullest_receipt(
            cluster,
            self._deadline(timeout),
            lambda endpoint, cancellation: cluster.receipt_at(endpoint, client, number, cancellation),
        )

    def position(self, *, timeout: float | None = None) -> str:
        """Return a position in both feeds that follows all that this client has seen, and precedes all future items."""
        self._cluster.confirm(self._deadline(timeout))
        return f"{self._cluster.executed + 1}.0"

    def events(self, start: str = "1.0", *, topic: str = "", timeout: float = math.inf) -> Iterator[Event | Gap]:
        """Yield each event whose topic begins with `topic` exactly once and in order, and wait for more at the end.

        The timeout limits how long the cluster may be unreachable.
        """
        for item in self._follow(Subject.EVENTS, start, timeout):
            if isinstance(item, Gap):
                yield item
            elif item.event.topic.startswith(topic):
                yield item.event

    def log(self, start: str = "1.0", *, timeout: float = math.inf) -> Iterator[LogEntry | Gap]:
        """Like `events`, but yield the executed operations with their results."""
        for item in self._follow(Subject.LOG, start, timeout):
            yield item if isinstance(item, Gap) else item.operation

    def _order_read(self, op: bytes, deadline: float) -> Answer:
        # A read must not close numbers that the caller chooses or has stored, so it may need an id of its own.
        shared = not self._writer(self.client_id).numbers.used
        writer = self._writer(f"{self._cluster.name}/~reads" if shared else self.client_id)
        while True:
            if shared:
                writer.learn_numbers(deadline)  # A receipt is fresh only if its number is.
            try:
                receipt = writer.submit(op, None, deadline)
            except UnknownOutcomeError as error:
                if is_lost_number(error.__cause__):
                    continue
                raise error.__cause__ or error from None
            if receipt.result is None:
                raise UnavailableError("the read was ordered, but no endpoint has returned its result")
            return Answer(receipt.result, receipt.batch, receipt.epoch, receipt.signers, receipt.proof)

    def _follow(self, subject: Subject, position: str, timeout: float) -> Iterator[RawEntry | Gap]:
        if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", position):
            raise ConfigError(f'a position must look like "12.3", got {position!r}')
        while True:
            deadline, executed = self._deadline(timeout + _LONG_POLL), self._cluster.executed
            try:
                answer = self._cluster.ask(deadline, subject, position.encode(), _LONG_POLL + PATIENCE)
            except UnavailableError:
                if self._cluster.closed.is_set():
                    return
                raise
            state, following, entries = parse_page(answer.result)
            if int(following.partition(".")[0]) <= executed:
                self._cluster.rotate()  # Short pages must not let one replica hold us back.
            if state == PageState.GAP:
                yield Gap(position, following)
            yield from entries
            if state != PageState.IDLE:
                position = following

    def _writer(self, client: str) -> Writer:
        key = self._cluster.key
        if key is None:
            raise ConfigError("a client needs a key to submit requests")
        return self._writers.get(client) or self._writers.setdefault(client, Writer(self._cluster, key, client))

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + (self._timeout if timeout is None else timeout)


def _refresh(cluster: Cluster) -> None:
    """Keep asking for the members, because an idle client could not find a cluster whose addresses have all changed."""
    while not cluster.closed.wait(_REFRESH_INTERVAL):
        with suppress(PbftError):  # The next call will report it.
            cluster.confirm(time.monotonic() + _DEFAULT_TIMEOUT)
    cluster.close()
