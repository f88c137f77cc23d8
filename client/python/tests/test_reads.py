"""Tests how the results of ordered reads are told apart."""

from fakes import ClusterTest, Json, answer, deadline
from pbft_client import RefusedError
from pbft_client._calls import Calls
from pbft_client._encoding import from_base64
from pbft_client._phrases import READ_AGAIN, READ_UNSUPPORTED, READ_WRITES
from pbft_client._reads import ASK_IF_WRITES, answer_in, is_kv_write


class ReadsTest(ClusterTest):
    def test_no_answer_passes_for_a_refusal(self) -> None:
        for result in b"", b"red", b"ERROR no such account":
            self.assertEqual(answer_in(result), result)
        for refusal in READ_WRITES, READ_AGAIN, READ_UNSUPPORTED:
            self.assertIsNone(answer_in(refusal))
            self.assertEqual(answer_in(b"ERROR pbft read: =" + refusal), refusal)

    def test_the_writes_of_kv_are_known(self) -> None:
        for op in b"put k v", b"delete k", b"cas k \xfe \xff", b"cas k a a b", b' {"op":"cas"}':
            self.assertTrue(is_kv_write(op), op)
        for op in b"", b"get put", b"list ", b"cas k a a", b'{"op":"get","key":"put"}', b"{put":
            self.assertFalse(is_kv_write(op), op)

    async def test_the_advice_about_a_write_suits_the_call(self) -> None:
        # The file does not name the application, so only the replicas can tell that it is not kv.
        calls = Calls(self.connect(rules_version=6), "shop")

        async def respond(call: Json) -> Json:
            if from_base64(call["op"]).startswith(ASK_IF_WRITES):
                return {"answer": answer(call, READ_WRITES)}
            raise RefusedError("FAILED_PRECONDITION", "no")

        self.serve("READ", respond)
        with self.assertRaisesRegex(RefusedError, "use submit"):
            await calls.read(b"op", False, deadline())

        atomic = calls.atomic([{"op": "get", "key": "k"}], (), None, deadline())
        page = calls.page("", "", 1, False, deadline())
        for call in atomic, page, calls.get("k", deadline()), calls.keys("", deadline()):
            with self.assertRaisesRegex(RefusedError, "--app kv"):
                await call
