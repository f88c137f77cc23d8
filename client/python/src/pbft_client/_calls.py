"""The calls behind both public clients, which document them. They run on the loop of one process."""

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from weakref import WeakValueDictionary

from ._answer import Question, Subject
from ._atomic import AtomicResult, Condition, Step, add_command, add_result, atomic_command, atomic_result, expiring_put
from ._cluster import Cluster
from ._encoding import to_bytes
from ._entries import Entries
from ._errors import ApplicationError, ConfigError, RefusedError, UnavailableError, UnknownOutcomeError
from ._follow import Pager
from ._gate import MAX_IN_FLIGHT, Gate
from ._key import OPERATION, READ
from ._kv import (
    check_result,
    check_store,
    decode_data,
    decode_key,
    encode_key,
    json_command,
    json_result,
    needs_json,
    split_result,
)
from ._line import Line
from ._listing import list_keys
from ._outcome import fullest_receipt, is_lost_number
from ._page import MAX_LISTED, Page, check_page_options, page_command, page_result
from ._phrases import ERROR, KV_AGAIN, LIST_NEEDS_JSON, READ_AGAIN, READ_UNSUPPORTED, READ_WRITES
from ._places import Backlog, Place
from ._reads import (
    ASK_IF_WRITES,
    NEEDS_KV,
    ORDERED_READS_SINCE,
    USE_SUBMIT,
    WouldWrite,
    answer_in,
    is_kv_write,
    not_a_read,
)
from ._results import Answer, Receipt
from ._service import Service, id_of
from ._shared_reads import Detour, SharedReads
from ._transport import Endpoint
from ._writer import Writer, check_client_id, check_number


class Calls:
    def __init__(self, cluster: Cluster, client_id: str, group_writes: bool = False, service: bool = False) -> None:
        self.cluster, self._client_id = cluster, client_id
        self._group_writes = group_writes or service
        self._service = service
        self._writers: dict[str, Writer] = {}
        self._backlog = Backlog()
        self._reading = Gate(lambda: MAX_IN_FLIGHT)
        self._gets = SharedReads(cluster)
        self._entries = Entries(cluster, self._reading)
        self.lock_lines: WeakValueDictionary[bytes, Line] = WeakValueDictionary()  # By the lock's key.
        self._strict_from = 0  # Before this epoch, the application is known not to tell reads from writes.

    def writer(self, client: str | None = None) -> Writer:
        key, client = self.cluster.key, client or self._client_id
        if key is None:
            raise ConfigError("a client needs a key to submit requests")
        if writer := self._writers.get(client):
            return writer

        writer = Writer(self.cluster, key, client)
        if self._service and client == self._client_id:
            writer.service = Service(self.cluster, writer, self.writer)
        return self._writers.setdefault(client, writer)

    async def submit(
        self,
        op: bytes,
        chosen: int | None,
        check: bool,
        once: str | None,
        deadline: float,
        place: Place = Place.IN_TURN,
    ) -> Receipt:
        """Submit an operation. The argument `once` is its idempotency key, if it has one."""
        if place is Place.LAST:
            await self._backlog.await_earlier(deadline)

        write = self.writer().submit(
            op, chosen, check, deadline, idempotency_key=once, grouped=self._group_writes, renewal=place is Place.FIRST
        )
        return await (self._backlog.including(write) if place is Place.IN_TURN else write)

    async def read(self, op: bytes, check: bool, deadline: float, advice: str = USE_SUBMIT) -> Answer:
        """Answer a read. The advice is the message of the refusal if the operation would write."""
        application = self.cluster.config.state_machine
        if application == "kv" and is_kv_write(op):  # This needs no quorum.
            raise not_a_read(application, advice)

        try:
            answer = await self._try_read(op, deadline) or await self._read_declined(op, deadline)
        except WouldWrite:
            raise not_a_read(application, advice) from None
        check_result(application, answer, check)
        return answer

    async def receipt(self, given: str | None, number: int, deadline: float) -> Receipt:
        check_number(number)
        client = given or (id_of(self._client_id, number) if self._service else self._client_id)
        check_client_id(client)

        async def attempt(endpoint: Endpoint) -> Receipt:
            return await self.cluster.receipt_at(endpoint, client, number)

        async with self._reading.enter(deadline):
            return await fullest_receipt(self.cluster, deadline, attempt)

    async def position(self, deadline: float) -> str:
        return await Pager(lambda: self.cluster, math.inf, deadline).now()

    async def get(self, key: str | bytes, deadline: float) -> bytes | None:
        if self._runs_program:
            return await self._entries.get(encode_key(key, least=0), deadline)

        key = encode_key(key)
        found = await self._gets.get(key, deadline)
        if not isinstance(found, Detour):
            return found

        if needs_json(key):
            result = json_result(await self._read_store(json_command("get", key=key), deadline))
            return decode_data(result["value"]) if "value" in result else None

        answer = await self._read_store(b"get " + key, deadline)
        if answer.result != b"NOT_FOUND" and not answer.result.startswith(ERROR):
            return answer.result
        # That text may be the stored value. This command changes nothing, and its result is never ambiguous.
        answer = await self._read_store(b"cas %s NOT_FOUND NOT_FOUND" % key, deadline)
        word, value = split_result(answer, b"MISMATCH", b"OK", b"NOT_FOUND")
        return {b"MISMATCH": value, b"OK": b"NOT_FOUND"}.get(word)

    async def put(
        self, key: str | bytes, value: bytes, ttl_seconds: float | None, once: str | None, deadline: float
    ) -> Receipt:
        key = encode_key(key)
        if ttl_seconds is not None:
            receipt = await self._write(expiring_put(key, value, ttl_seconds), once, deadline)
            json_result(receipt)
        elif needs_json(key):
            receipt = await self._write(json_command("put", key=key, value=value), once, deadline)
            json_result(receipt)
        else:
            receipt = await self._write(b"put %s %s" % (key, value), once, deadline)
            split_result(receipt, b"OK")
        return receipt

    async def delete(self, key: str | bytes, once: str | None, deadline: float) -> bool:
        key = encode_key(key)
        if needs_json(key):
            return await self._succeeds(json_command("delete", key=key), once, deadline)

        receipt = await self._write(b"delete " + key, once, deadline)
        return split_result(receipt, b"OK", b"NOT_FOUND")[0] == b"OK"

    async def cas(
        self, key: str | bytes, old: str | bytes | None, new: str | bytes, once: str | None, deadline: float
    ) -> bool:
        expected = None if old is None else to_bytes(old)
        op = json_command("cas", key=encode_key(key), old=expected, new=to_bytes(new))
        return await self._succeeds(op, once, deadline)

    async def add(
        self,
        key: str | bytes,
        amount: int,
        least: int | None,
        ttl: float | None,
        from_floor: bool,
        once: str | None,
        deadline: float,
    ) -> int:
        return add_result(await self._write(add_command(key, amount, least, ttl, from_floor), once, deadline))

    async def atomic(
        self,
        steps: Sequence[Step],
        conditions: Sequence[Condition],
        once: str | None,
        deadline: float,
        place: Place = Place.IN_TURN,
    ) -> AtomicResult:
        op = atomic_command(steps, conditions)
        if all(step["op"] == "get" for step in steps):
            return atomic_result(await self._read_store(op, deadline))
        return atomic_result(await self._write(op, once, deadline, place))

    async def keys(self, prefix: str | bytes, deadline: float) -> list[str]:
        prefix = encode_key(prefix, least=0)
        pager = Pager(lambda: self.cluster, math.inf, deadline)
        keys = await list_keys(pager, prefix, partial(self._keys_after, prefix, deadline=deadline), deadline)
        return [decode_key(key) for key in keys]

    async def page(self, prefix: str | bytes, after: str | bytes, limit: int, values: bool, deadline: float) -> Page:
        check_page_options(limit, values)
        prefix, after = encode_key(prefix, least=0), encode_key(after, least=0)
        if not self._runs_program:
            return page_result(await self._read_store(page_command(prefix, after, limit, values), deadline))

        entries, more = await self._entries.page(prefix, after, limit, values, deadline)
        keys = tuple(decode_key(entry.key) for entry in entries)
        return Page(keys, tuple(entry.value for entry in entries) if values else (), more)

    @property
    def _runs_program(self) -> bool:
        return self.cluster.config.state_machine == "program"

    async def _read_store(self, op: bytes, deadline: float) -> Answer:
        """Send a read of kv. Only another application takes it for a write, so submitting it would not help."""
        check_store(self.cluster.config.state_machine)
        return await self.read(op, False, deadline, NEEDS_KV)

    async def _keys_after(self, prefix: bytes, after: bytes, deadline: float) -> tuple[list[bytes], bool]:
        """Return a page of keys, and whether more follow."""
        if self._runs_program:
            entries, more = await self._entries.page(prefix, after, MAX_LISTED, False, deadline)
            return [entry.key for entry in entries], more

        if not needs_json(prefix + after):
            answer = await self._read_store(b"list %s %s" % (prefix, after), deadline)
            if not answer.result.startswith(LIST_NEEDS_JSON):
                word, page = split_result(answer, b"OK", b"MORE")
                return page.split(b" ") if page else [], word == b"MORE"

        result = json_result(await self._read_store(json_command("list", prefix=prefix, after=after), deadline))
        return [decode_data(key) for key in result["keys"]], result["more"]

    async def _write(self, op: bytes, once: str | None, deadline: float, place: Place = Place.IN_TURN) -> Receipt:
        """Submit an operation of kv, and return its receipt even if that is a refusal, for the caller to interpret."""
        check_store(self.cluster.config.state_machine)
        try:
            return await self.submit(op, None, True, once, deadline, place)  # The check also notices a lost result.
        except ApplicationError as error:
            assert isinstance(error.outcome, Receipt)
            return error.outcome

    async def _succeeds(self, op: bytes, once: str | None, deadline: float) -> bool:
        """Submit an operation in the JSON form, and report whether its status is OK."""
        receipt = await self._write(op, once, deadline)
        return bool(json_result(receipt)["status"] == "OK")

    async def _ask(self, op: bytes, deadline: float, can_order: bool) -> Answer:
        cluster = self.cluster

        async def attempt(endpoint: Endpoint) -> Answer:
            return await cluster.ask_at(endpoint, Question(Subject.READ, op))

        async with self._reading.enter(deadline):
            answer = await cluster.call(deadline, attempt, cost=1, declines=can_order)
        return replace(answer, proof=await cluster.whole_proof(answer, deadline))

    async def _try_read(self, op: bytes, deadline: float) -> Answer | None:
        """Return the answer to a read, or None if the replicas say that it has to be ordered."""
        try:
            return await self._ask(op, deadline, can_order=True)
        except RefusedError as error:
            if error.code != "FAILED_PRECONDITION":
                raise
            return None

    async def _refuse_write(self, op: bytes, deadline: float) -> None:
        """Raise an error if a quorum says that an operation would write."""
        answer = await self._try_read(ASK_IF_WRITES + op, deadline)
        if answer and answer.result == READ_WRITES:
            raise WouldWrite

    async def _read_declined(self, op: bytes, deadline: float) -> Answer:
        """Answer a read that the replicas have declined to answer directly."""
        cluster = self.cluster
        if cluster.key is None or cluster.config.rules_version < ORDERED_READS_SINCE:
            await self._refuse_write(op, deadline)  # Its answer also reveals whether the rules have been raised.
        if cluster.key is None:
            return await self._ask(op, deadline, can_order=False)

        # An application opts in with a version of its own, and thus only at the start of an epoch.
        while cluster.config.rules_version >= ORDERED_READS_SINCE and cluster.members.epoch >= self._strict_from:
            if answer := await self._order_read(op, deadline):
                return answer
        return await self._submit_read(op, deadline)

    async def _order_read(self, op: bytes, deadline: float) -> Answer | None:
        """Order an operation as a read. Return None if it needs another attempt, which does no harm."""
        epoch = self.cluster.members.epoch
        try:
            receipt = await self._send_read(op, READ, deadline)
        except UnknownOutcomeError as error:
            cause = error.__cause__
            if is_lost_number(cause):
                return None
            if isinstance(cause, RefusedError):  # A missing right is not the reason to give for a write.
                await self._refuse_write(op, deadline)
            raise cause or error from None

        if receipt.result == READ_UNSUPPORTED:
            self._strict_from = epoch + 1
        if receipt.result is None or receipt.result in (READ_AGAIN, READ_UNSUPPORTED):
            return None
        if (result := answer_in(receipt.result)) is None:
            raise WouldWrite
        return Answer(result, receipt.batch, receipt.epoch, receipt.signers, receipt.proof, op)

    async def _submit_read(self, op: bytes, deadline: float) -> Answer:
        """Order a read as an ordinary operation. Only of kv is it known that doing so twice does no harm."""
        harmless = self.cluster.config.state_machine == "kv"
        while True:
            try:
                receipt = await self._send_read(op, OPERATION, deadline)
            except UnknownOutcomeError as error:
                cause = error.__cause__
                if harmless and is_lost_number(cause):
                    continue
                if harmless or isinstance(cause, RefusedError):
                    raise cause or error from None
                raise _submitted(str(cause)) from None

            if harmless and receipt.result == KV_AGAIN:
                continue
            if receipt.result is None:
                lost = "the read was ordered, but no endpoint has returned its result"
                raise UnavailableError(lost) if harmless else _submitted(lost)
            return Answer(receipt.result, receipt.batch, receipt.epoch, receipt.signers, receipt.proof, op)

    async def _send_read(self, op: bytes, kind: int, deadline: float) -> Receipt:
        # A read must not close numbers that the caller chooses or has stored, so it may need an id of its own.
        shared = not self.writer().numbers.used
        writer = self.writer(f"{self.cluster.name}/~reads" if shared else None)
        if shared:
            await writer.learn_numbers(deadline)  # Without an outcome, a receipt is fresh only if its number is.
        return await writer.submit(op, None, False, deadline, kind)


def _submitted(reason: str) -> UnavailableError:
    error = UnavailableError(
        f"the read had to be submitted as an ordinary operation, so if it can write, it may have done so: {reason}"
    )
    error.retryable = False
    return error
