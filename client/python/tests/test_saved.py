"""Tests against the published saved proofs, which `pbft verify` and the TypeScript library judge alike."""

import json
import unittest
from pathlib import Path

from pbft_client import Config, VerificationError, verify_answer, verify_receipt

VECTORS = Path(__file__).resolve().parents[3] / "docs/proofs.json"


class SavedTest(unittest.TestCase):
    def test_only_valid_files_are_accepted(self) -> None:
        vectors = json.loads(VECTORS.read_bytes())
        configs = [Config.parse(text) for text in vectors["configs"]]
        self.assertEqual({case["valid"] for case in vectors["cases"]}, {True, False})
        for case in vectors["cases"]:
            verify = verify_answer if case["kind"] == "answer" else verify_receipt
            config, file = configs[case["config"]], case["text"].encode(case["encoding"])
            with self.subTest(f"{case['kind']}: {case['name']}"):
                if case["valid"]:
                    verify(config, file)
                else:
                    self.assertRaises(VerificationError, verify, config, file)
