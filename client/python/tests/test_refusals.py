"""Tests that a call which has failed never looks as if it had succeeded, or as if it could simply be repeated."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from unittest import mock

from fakes import BATCH, FOUNDERS, KEY, NEXT, ClusterTest, config_of, deadline, executed
from pbft_client import (
    Answer,
    ApplicationError,
    AsyncClient,
    Client,
    ConditionError,
    ConfigError,
    Receipt,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
)
from pbft_client._calls import Calls
from pbft_client._cluster import Cluster
from pbft_client._encoding import u8
from pbft_client._refusal import is_refusal

ALL = range(4)
VECTORS = Path(__file__).resolve().parents[3] / "internal/protocol/kvop/testdata/refusals.json"
CONFIG = replace(config_of(FOUNDERS), state_machine="kv")
LONG = b" and so on" * 4


class RefusalTest(ClusterTest):
    def calls_of(self, application: str = "kv") -> Calls:
        return Calls(self.connect(state_machine=application), "shop")

    def give(self, result: bytes) -> None:
        self.calls.clear()  # The endpoints would otherwise give up.
        self.lie("WRITE", lambda call: executed(call, result), at=ALL)
        self.lie("READ", self.answering(result), at=ALL)

    async def repeat_late(self, op: bytes, result: bytes) -> Receipt:
        """Repeat a write whose idempotency key has kept only the beginning of its result."""
        self.calls.clear()
        head = hashlib.sha256(op).digest()[:16] + bytes([BATCH, 1]) + u8(4) + b"shop" + u8(2 * len(result) + 1)
        self.lie("KEY", self.answering(head + bytes(32) + result[:40]), at=ALL)
        self.lie("OUTCOME", self.answering(u8(0)), at=ALL)
        for subject in "WRITE", "RECEIPT":
            self.lie(subject, lambda _: RefusedError("OUT_OF_RANGE", "no"), at=ALL)
        return await self.calls_of().submit(op, None, True, "key", deadline())

    def test_refusals_are_those_of_the_shared_vectors(self) -> None:
        cases = json.loads(VECTORS.read_bytes())
        self.assertEqual({case["refused"] for case in cases}, {True, False})
        for case in cases:
            refused = is_refusal(case["app"], case["op"].encode(), case["result"].encode())
            self.assertEqual(refused, case["refused"], case["name"])

    def test_a_refusal_is_an_error_unless_check_is_off(self) -> None:
        self.give(b"ERROR no")
        with Client(CONFIG, KEY, client_id="shop") as client:
            request = client.sign("op")
            self.assertRaises(ApplicationError, client.send, request)
            self.assertRaises(ApplicationError, client.submit, "op")
            self.assertRaises(ApplicationError, client.read, "op")
            results = client.send(request, check=False), client.submit("op", check=False)
            self.assertEqual([r.text for r in results] + [client.read("op", check=False).text], ["ERROR no"] * 3)

    async def test_a_refusal_is_an_error_in_asyncio_too(self) -> None:
        self.give(b"ERROR no")
        async with AsyncClient(CONFIG, KEY, client_id="shop") as client:
            for call in client.send(await client.sign("op")), client.submit("op"), client.read("op"):
                with self.assertRaises(ApplicationError):
                    await call

    async def test_the_error_for_a_lost_cas_has_the_receipt_but_does_not_show_the_value(self) -> None:
        self.give(b"MISMATCH hunter2")
        with self.assertRaisesRegex(ApplicationError, "MISMATCH$") as caught:
            await self.calls_of().submit(b"cas k a b", NEXT, True, None, deadline())
        receipt = caught.exception.outcome
        assert isinstance(receipt, Receipt) and receipt.proof
        self.assertEqual((receipt.text, receipt.client, receipt.number), ("MISMATCH hunter2", "shop", NEXT))

    async def test_the_calls_of_the_store_report_an_unmet_condition_in_their_own_way(self) -> None:
        calls = self.calls_of()
        self.give(b'{"status":"MISMATCH","condition":0}')
        self.assertFalse(await calls.cas("k", "a", "b", None, deadline()))
        with self.assertRaises(ConditionError):
            await calls.atomic([{"op": "delete", "key": "k"}], [{"key": "k", "exists": True}], None, deadline())

        self.give(b'{"status":"BELOW_MIN"}')
        with self.assertRaises(ConditionError):
            await calls.add("k", -1, 0, None, False, None, deadline())

    async def test_the_beginning_of_a_result_that_is_gone_decides(self) -> None:
        for result in b"MISMATCH" + LONG, b"ERROR" + LONG:
            with self.assertRaisesRegex(ApplicationError, "use a new key"):
                await self.repeat_late(b"cas k a b", result)

        for op, result in (b"pay", b"OK" + LONG), (b"get k", b"ERROR" + LONG):
            receipt = await self.repeat_late(op, result)
            self.assertEqual((receipt.result, receipt.beginning), (None, result[:40]))

    async def test_an_unknown_outcome_is_retryable_only_if_a_repeat_would_be_recognised(self) -> None:
        for grouped in False, True:
            calls = Calls(self.connect(rules_version=9), "shop", group_writes=grouped)
            request = await calls.writer().sign(b"op", None, deadline())
            await calls.writer().learn_numbers(deadline())

            with mock.patch.object(Cluster, "call", side_effect=UnavailableError("no answer")):
                for retryable, call in (
                    (False, lambda: calls.submit(b"op", None, True, None, deadline())),
                    (True, lambda: calls.submit(b"op", None, True, "key", deadline())),
                    (True, lambda: calls.submit(b"op", NEXT, True, None, deadline())),
                    (True, lambda: calls.writer().send(request, True, deadline())),
                ):
                    with self.assertRaises(UnknownOutcomeError) as caught:
                        await call()  # type: ignore[no-untyped-call]
                    self.assertEqual(caught.exception.retryable, retryable)
                    self.assertEqual("twice" in str(caught.exception), not retryable)

    async def test_the_calls_of_the_store_send_nothing_to_another_application(self) -> None:
        self.give(b"OK")
        for application in "log", "etcd", "program":
            calls = self.calls_of(application)
            reads = (
                lambda: calls.get("k", deadline()),
                lambda: calls.keys("", deadline()),
                lambda: calls.page("", "", 1, False, deadline()),
            )
            for call in (
                *(() if application == "program" else reads),
                lambda: calls.put("k", b"v", None, None, deadline()),
                lambda: calls.delete("k", None, deadline()),
                lambda: calls.cas("k", "a", "b", None, deadline()),
                lambda: calls.add("k", 1, None, None, False, None, deadline()),
                lambda: calls.atomic([{"op": "get", "key": "k"}], (), None, deadline()),
            ):
                with self.assertRaisesRegex(ConfigError, f"is {application}: use"):
                    await call()  # type: ignore[no-untyped-call]
        self.assertEqual(self.calls, [])

        for application in "shop", "":
            self.assertTrue(await self.calls_of(application).delete("k", None, deadline()))

    def test_a_text_is_exact_or_an_error(self) -> None:
        self.assertEqual(Answer("\ufeffa\ufffd".encode(), 1, 0, (), "").text, "\ufeffa\ufffd")
        for outcome in Answer(b"M\xfcll", 1, 0, (), ""), Receipt("a", 1, 1, b"", b"M\xfcll", 1, 0, (), ""):
            self.assertRaisesRegex(UnicodeDecodeError, "attribute result", getattr, outcome, "text")
