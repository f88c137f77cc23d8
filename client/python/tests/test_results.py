import unittest

import pbft_client as pbft
from pbft_client._kv import check_result, json_result


class ResultsTest(unittest.TestCase):
    def test_a_failed_get_of_a_program_is_not_a_stored_value(self) -> None:
        answer = pbft.Answer(b"ERROR no such name", 1, 0, (0, 1, 2), "{}", b"get x")
        check_result("kv", answer, True)
        with self.assertRaises(pbft.ApplicationError):
            check_result("program", answer, True)

    def test_a_cluster_without_the_json_form_is_named_as_the_cause(self) -> None:
        result = b"ERROR unknown command: put K V, get K, delete K, cas K OLD NEW"
        with self.assertRaisesRegex(pbft.ConfigError, "rules_version 6"):
            json_result(pbft.Answer(result, 1, 0, (0, 1, 2), "{}", b'{"op":"get","key":"a b"}'))
