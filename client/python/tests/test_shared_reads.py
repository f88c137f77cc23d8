"""Tests the gets that share a question, against a store in memory."""

import asyncio
import json
import time
from collections.abc import Iterable
from typing import Any
from unittest import mock

from fakes import ClusterTest, Json, answer, chain, deadline, proof, settle
from pbft_client import ConfigError, RefusedError, UnavailableError
from pbft_client._calls import Calls
from pbft_client._encoding import from_base64
from pbft_client._kv import decode_data, encode_json

TOO_LARGE = b"ERROR the values of the gets have more than 1048576 bytes"


def keys_in(call: Json) -> list[bytes]:
    op = from_base64(call["op"])
    return [decode_data(step["key"]) for step in json.loads(op)["steps"]] if op[:1] == b"{" else [op.split()[1]]


class SharedReadsTest(ClusterTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch("pbft_client._gatherer._LONGEST_WAIT", 3600))
        self.store = {b"a": b"1", b"b": b"2", b"c": b"3"}
        self.questions: list[bytes] = []
        self.released = asyncio.Event()
        self.released.set()
        self.serve("READ", self.read)
        self.client = self.open()

    def open(self, relays: int = 0, **settings: Any) -> Calls:
        return Calls(self.connect(relays, **{"state_machine": "kv", **settings}), "shop")

    async def read(self, call: Json) -> Json:
        """Look the keys up at once, but respond only when the test allows it."""
        op = from_base64(call["op"])
        self.questions.append(op)
        values = [self.store.get(key) for key in keys_in(call)]
        await self.released.wait()

        result = encode_json({"status": "OK", "values": values}).encode() if op[:1] == b"{" else values[0]
        return {"answer": answer(call, result or b"NOT_FOUND")}

    def when_shared(self, outcome: bytes | Exception, at: Iterable[int] = range(4)) -> None:
        """Give every question with several keys a result or a refusal."""

        async def respond(call: Json) -> Json:
            if len(keys_in(call)) == 1:
                return await self.read(call)
            if isinstance(outcome, Exception):
                raise outcome
            return {"answer": answer(call, outcome)}

        self.serve("READ", respond, list(at))

    async def get(self, *keys: str | bytes) -> list[object]:
        return await asyncio.gather(*(self.client.get(key, deadline()) for key in keys), return_exceptions=True)

    async def begin(self, *keys: str) -> asyncio.Task[list[object]]:
        gets = asyncio.create_task(self.get(*keys))
        await settle()
        return gets

    async def test_concurrent_gets_share_a_question(self) -> None:
        self.store |= {b'\xff\0 "': b"\xfe", b"empty": b"", b"text": b"NOT_FOUND"}
        found = await self.get("a", b'\xff\0 "', "absent", "empty", "text", "a")
        self.assertEqual(found, [b"1", b"\xfe", None, b"", b"NOT_FOUND", b"1"])
        self.assertEqual([len(json.loads(op)["steps"]) for op in self.questions], [5])

    async def test_a_repeated_key_does_not_shift_the_values_of_later_ones(self) -> None:
        self.assertEqual(await self.get("a", "a", "b", "c"), [b"1", b"1", b"2", b"3"])

    async def test_an_absent_key_is_read_once(self) -> None:
        self.assertEqual((await self.get("absent"), len(self.questions)), ([None], 1))

    async def test_a_question_has_at_most_100_keys(self) -> None:
        await self.get(*map(str, range(250)))
        self.assertEqual([len(json.loads(op)["steps"]) for op in self.questions], [100, 100, 50])

    async def test_an_encoded_question_has_at_most_4_kib(self) -> None:
        for length, sizes in (911, [4096]), (912, [3163, 959]):
            self.questions.clear()
            await self.get('"' * 512, "ü" * 512, "a" * 1024, "b" * length)
            self.assertEqual([len(op) for op in self.questions], sizes)

    async def test_a_get_never_joins_a_question_that_has_been_sent(self) -> None:
        self.released.clear()
        earlier = await self.begin("a", "b")
        self.store[b"a"] = b"new"
        later = await self.begin("a")
        self.released.set()
        self.assertEqual((await earlier, await later), ([b"1", b"2"], [b"new"]))

    async def test_a_shared_question_is_never_ordered(self) -> None:
        self.when_shared(RefusedError("FAILED_PRECONDITION", "it keeps racing"))
        self.lie("OUTCOME", lambda _: RefusedError("NOT_FOUND", "the number is open"), at=range(4))
        self.lie("WRITE", lambda _: RefusedError("PERMISSION_DENIED", "no"), at=range(4))
        gets = await self.begin("a", "b")
        self.assertEqual(self.asked("WRITE"), [])
        self.assertEqual(await gets, [b"1", b"2"])

    async def test_gets_that_go_singly_do_not_hold_up_later_ones(self) -> None:
        self.when_shared(TOO_LARGE)
        self.released.clear()
        earlier = await self.begin(*map(str, range(100)))
        self.serve("READ", self.read)
        later = await self.begin("a", "b")
        self.assertIn(b'"key":"b"', self.questions[-1])
        self.released.set()
        self.assertEqual((await earlier, await later), ([None] * 100, [b"1", b"2"]))

    async def test_after_an_error_or_a_refusal_the_gets_go_singly_once(self) -> None:
        outcomes: list[bytes | Exception] = [TOO_LARGE, b"{", RefusedError("PERMISSION_DENIED", "no")]
        for outcome in outcomes:
            self.when_shared(outcome)
            self.assertEqual(await self.get("a", "absent"), [b"1", None])

            self.serve("READ", self.read)
            self.questions.clear()
            await self.get("a", "b")
            self.assertEqual(len(self.questions), 1)

    async def test_a_result_needs_a_value_for_each_key(self) -> None:
        for values in ["9"], ["9", "9", "9"]:
            self.when_shared(encode_json({"status": "OK", "values": values}).encode())
            self.assertEqual(await self.get("a", "b"), [b"1", b"2"])

    async def test_one_liar_cannot_prevent_sharing(self) -> None:
        self.when_shared(RefusedError("FAILED_PRECONDITION", "it keeps racing"), at=[0])
        self.assertEqual((await self.get("a", "b"), len(self.questions)), ([b"1", b"2"], 1))

    async def test_a_declined_question_does_not_wait_for_a_relay_that_is_down(self) -> None:
        self.client = self.open(relays=2)
        self.when_shared(RefusedError("FAILED_PRECONDITION", "it keeps racing"), at=[0])
        self.serve("READ", mock.AsyncMock(side_effect=ConnectionRefusedError), at=[1])
        with mock.patch("pbft_client._shared_reads.PATIENCE", 0):
            self.assertEqual(await self.get("a", "b"), [b"1", b"2"])

    async def test_a_key_that_is_refused_or_invalid_fails_only_its_own_get(self) -> None:
        async def guard(call: Json) -> Json:
            if b"secret" in keys_in(call):
                raise RefusedError("PERMISSION_DENIED", "no")
            return await self.read(call)

        self.serve("READ", guard)
        found = await self.get("a", "secret", "", "k" * 1025)
        self.assertEqual([type(value) for value in found], [bytes, RefusedError, ConfigError, ConfigError])

    async def test_a_get_whose_time_runs_out_learns_what_was_tried(self) -> None:
        self.released.clear()
        hasty = asyncio.create_task(self.client.get("a", time.monotonic() + 3600))
        patient = asyncio.create_task(self.client.get("b", time.monotonic() + 7200))
        await settle()
        with mock.patch.object(asyncio.get_running_loop(), "time", return_value=time.monotonic() + 3601):
            await settle()

        self.assertRegex(str(hasty.exception()), "no verified answer in time; https://127.0.0.1:1: it has not")
        self.released.set()
        self.assertEqual(await patient, b"2")

    async def test_closing_ends_the_gets_that_are_sent_and_those_that_wait(self) -> None:
        self.released.clear()
        sent, waiting = await self.begin("a", "b"), await self.begin("c")
        self.client.cluster.close()
        for error in await sent + await waiting:
            self.assertEqual((type(error), str(error)), (UnavailableError, "the client is closed"))

    async def test_older_rules_and_other_applications_get_the_text_form(self) -> None:
        for self.client in self.open(rules_version=7), self.open(state_machine="ledger"), self.open(state_machine=""):
            self.questions.clear()
            self.assertEqual(await self.get("a", "b"), [b"1", b"2"])
            self.assertEqual(self.questions, [b"get a", b"get b"])

    async def test_rules_that_are_older_than_the_file_says_cost_one_question_in_each_epoch(self) -> None:
        self.when_shared(b'ERROR field "steps": no operation has it')
        await self.get("a", "b")
        self.questions.clear()
        self.assertEqual((await self.get("a", "b"), self.questions), ([b"1", b"2"], [b"get a", b"get b"]))

        self.lie("READ", lambda call: {"answer": answer(call, b"1", epoch=1) | {"chain": chain([proof(1)])}})
        await self.client.read(b"get a", False, deadline())
        self.lie("READ", lambda call: {"answer": answer(call, b'{"status":"OK","values":["x","y"]}', epoch=1)})
        self.assertEqual(await self.get("a", "b"), [b"x", b"y"])
