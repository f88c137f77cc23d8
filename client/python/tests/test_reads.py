"""Tests how the results of ordered reads are told apart."""

import unittest

from pbft_client._reads import AGAIN, UNSUPPORTED, WRITES, answer_in, is_kv_write


class ReadsTest(unittest.TestCase):
    def test_no_answer_passes_for_a_refusal(self) -> None:
        for answer in b"", b"red", b"ERROR no such account":
            self.assertEqual(answer_in(answer), answer)
        for refusal in WRITES, AGAIN, UNSUPPORTED:
            self.assertIsNone(answer_in(refusal))
            self.assertEqual(answer_in(b"ERROR pbft read: =" + refusal), refusal)

    def test_the_writes_of_kv_are_known(self) -> None:
        for op in b"put k v", b"delete k", b"cas k \xfe \xff", b"cas k a a b", b' {"op":"cas"}':
            self.assertTrue(is_kv_write(op), op)
        for op in b"", b"get put", b"list ", b"cas k a a", b'{"op":"get","key":"put"}', b"{put":
            self.assertFalse(is_kv_write(op), op)
