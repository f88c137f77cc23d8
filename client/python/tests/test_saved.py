"""Tests against the published saved proofs, which `pbft verify` and the TypeScript library judge alike."""

import json
import unittest
from pathlib import Path

from pbft_client import Config, VerificationError, verify_answer, verify_receipt

VECTORS = Path(__file__).resolve().parents[3] / "docs/proofs.json"


class SavedTest(unittest.TestCase):
    def setUp(self) -> None:
        vectors = json.loads(VECTORS.read_bytes())
        self.configs = [Config.parse(text) for text in vectors["configs"]]
        self.cases = [case for case in vectors["cases"] if case["kind"] != "dated"]
        self.dated = [case for case in vectors["cases"] if case["kind"] == "dated"]

    def test_only_valid_files_are_accepted(self) -> None:
        self.assertEqual({case["valid"] for case in self.cases}, {True, False})
        for case in self.cases:
            verify = verify_answer if case["kind"] == "answer" else verify_receipt
            config, file = self.configs[case["config"]], case["text"].encode(case["encoding"])
            with self.subTest(f"{case['kind']}: {case['name']}"):
                if case["valid"]:
                    verify(config, file)
                else:
                    self.assertRaisesRegex(VerificationError, case.get("says", "."), verify, config, file)

    def test_dated_receipts_are_referred_to_the_command(self) -> None:
        self.assertTrue(self.dated)
        for case in self.dated:
            for verify in verify_answer, verify_receipt:
                with self.assertRaisesRegex(VerificationError, 'dated receipt, which only "pbft verify" reads'):
                    verify(self.configs[case["config"]], case["text"])

    def test_a_file_with_too_many_values_is_not_parsed(self) -> None:
        with self.assertRaisesRegex(VerificationError, "values or more"):
            verify_receipt(self.configs[0], '{"signatures":[' + "{}," * 100_000 + "{}]}")
