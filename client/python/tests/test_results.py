import unittest

import pbft_client as pbft
from pbft_client._kv import check_result


class ResultsTest(unittest.TestCase):
    def test_a_failed_get_of_a_program_is_not_a_stored_value(self) -> None:
        answer = pbft.Answer(b"ERROR no such name", 1, 0, (0, 1, 2), "{}", b"get x")
        check_result("kv", answer, True)
        with self.assertRaises(pbft.ApplicationError):
            check_result("program", answer, True)
