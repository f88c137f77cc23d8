import array
import ctypes
import unittest
from typing import Any

from pbft_client import ConfigError
from pbft_client._atomic import atomic_command
from pbft_client._encoding import to_bytes


class MisreadingTest(unittest.TestCase):
    def test_only_buffers_of_bytes_are_taken_for_bytes(self) -> None:
        data: Any
        for data in bytearray(b"ab"), memoryview(b"ab"), array.array("B", b"ab"), ctypes.create_string_buffer(b"ab", 2):
            self.assertEqual(to_bytes(data), b"ab")
        for data in array.array("i", [1]), array.array("d"), ctypes.c_int64(5), ctypes.c_uint8(5), ["user", "ann"], 5:
            self.assertRaises(ConfigError, to_bytes, data)

    def test_conditions_that_are_no_list_are_not_taken_for_none(self) -> None:
        conditions: Any
        for conditions in {}, False, "", {"key": "a", "exists": False}:
            self.assertRaises(ConfigError, atomic_command, [{"op": "delete", "key": "a"}], conditions)
