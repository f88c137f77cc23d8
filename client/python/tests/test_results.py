import unittest

import pbft_client as pbft
from pbft_client._kv import check_result, json_result


class ResultsTest(unittest.TestCase):
    def test_a_failed_get_of_a_program_is_not_a_stored_value(self) -> None:
        answer = pbft.Answer(b"ERROR no such name", 1, 0, (0, 1, 2), "{}", b"get x")
        check_result("kv", answer, True)
        with self.assertRaises(pbft.ApplicationError):
            check_result("program", answer, True)

    def test_old_rules_are_named_as_the_cause_whichever_field_they_lack(self) -> None:
        lacks_json = b"ERROR unknown command: put K V, get K, delete K, cas K OLD NEW"
        cases = [
            (b'{"op":"get","key":"a b"}', lacks_json, pbft.ConfigError),
            (b'{"op":"atomic"}', lacks_json, pbft.ApplicationError),
            (b'{"amount":1}', b'ERROR field "amount": no operation has it', pbft.ApplicationError),
            (b'{"op":"atomic"}', b'ERROR steps[1]: add has no field "future"', pbft.ApplicationError),
        ]
        for op, result, kind in cases:
            self.assertRaisesRegex(kind, "rules_version", json_result, pbft.Answer(result, 1, 0, (), "", op))

    def test_the_callers_own_operation_may_have_a_misspelt_field(self) -> None:
        answer = pbft.Answer(b'ERROR field "vaule": no operation has it', 1, 0, (), "", b'{"vaule":1}')
        self.assertRaisesRegex(pbft.ApplicationError, "vaule.*mistake.*rules_version", check_result, "kv", answer, True)
