"""Tests that rewording a message cannot change a decision."""

import json
import re
import unittest
from pathlib import Path

from pbft_client import _phrases
from pbft_client._transport import KeysFullError, _refusal

TEXT = r"[\w.]*(str\((error|cause|refusal|failure)\)|\.args\b|\.text\b)"
SEARCHES = [
    r"""["']ERROR""",
    TEXT + r"(\.(startswith|endswith|find|index|count|replace|split|partition)| (==|!=|in|not in) )",
    r"((match|search)\(.*| (==|!=|in) )" + TEXT,
    r"""((startswith|endswith|find)\(| (==|!=) )b?["'][^"']*[a-z] [a-z]""",  # A literal has several words.
]
SEARCH = re.compile("|".join(SEARCHES))


class PhrasesTest(unittest.TestCase):
    def test_the_phrases_are_those_that_released_replicas_send(self) -> None:
        found = {name: getattr(value, "pattern", value) for name, value in vars(_phrases).items() if name.isupper()}
        expected = {
            "ERROR": b"ERROR",
            "READ_MARK": b"ERROR pbft read: ",
            "READ_WRITES": b"ERROR pbft read: the operation would write",
            "READ_AGAIN": b"ERROR pbft read: the batch is full",
            "READ_UNSUPPORTED": b"ERROR pbft read: the application does not tell reads from writes",
            "FAILED_READ": b"ERROR the application failed to answer this read",
            "UNMET": rb'(?:{"status":")?(MISMATCH|NOT_FOUND|BELOW_MIN)',
            "KV_AGAIN": b"ERROR the values of this batch have 16777216 bytes already: ask again, under a new number",
            "LIST_NEEDS_JSON": b"ERROR a key in this list contains a space",
            "REFUSED_STEP": rb"ERROR steps\[(\d+)]: (.*)",
            "LACKS_JSON": rb"ERROR (the command needs a key: put|unknown command: put|the key has )",
            "LACKS_FIELD": rb'ERROR (\w+\[\d+]: )?(field "\w+": no (operation|step)|\w+ has no field ")',
            "KEYS_FULL": "IDEMPOTENCY_KEYS_FULL",
        }
        self.assertEqual(found, expected)

    def test_no_other_module_searches_a_message(self) -> None:
        samples = (
            'PREFIX = b"ERROR no"',
            "if str(error) == ADVICE:",
            "if FULL in str(refusal):",
            "str(cause).startswith(FULL)",
            "re.search(FULL, receipt.text)",
            'result.endswith(b"ask again")',
        )
        for sample in samples:
            self.assertRegex(sample, SEARCH)

        for file in Path(_phrases.__file__).parent.glob("*.py"):
            found = [line for line in file.read_text(encoding="utf-8").splitlines() if SEARCH.search(line)]
            if file.name != "_phrases.py":
                self.assertEqual(found, [], f"{file.name} must use a typed error, or a phrase in _phrases.py")

    def test_a_lack_of_room_for_keys_is_known_by_its_reason(self) -> None:
        def is_full(**fields: object) -> bool:
            body = json.dumps({"code": "RESOURCE_EXHAUSTED", **fields})
            return isinstance(_refusal(429, body.encode()), KeysFullError)

        self.assertTrue(is_full(message="any words", details=[{}, {"reason": "IDEMPOTENCY_KEYS_FULL"}]))
        self.assertTrue(is_full(message="a relay says: IDEMPOTENCY_KEYS_FULL"))
        self.assertFalse(is_full(message="there is no room for keys", details=[{"reason": "OTHER"}]))
