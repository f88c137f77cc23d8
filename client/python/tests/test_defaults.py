"""Tests when a client is a service, and what a program can do with a result that has no proof."""

import asyncio
import copy
import logging
import pickle
import pprint
import re
import unittest
from dataclasses import asdict, astuple, replace
from typing import Any
from unittest import mock

from fakes import KEY, config_of, deadline
from pbft_client import ApplicationError, AtomicResult, Client, ConfigError, NoProofError, Receipt, verify_receipt
from test_groups import LedgerTest


class OptionsTest(unittest.TestCase):
    def test_service_is_on_unless_the_caller_has_chosen_otherwise(self) -> None:
        calls = self.enterContext(mock.patch("pbft_client._client.Calls"))
        cases: list[tuple[dict[str, Any], bool, bool]] = [
            ({}, False, True),
            ({"client_id": "shop@north"}, False, True),
            ({"service": False}, False, False),
            ({"group_writes": True}, True, False),
            ({"group_writes": False}, False, False),
            ({"client_id": "shop/web"}, False, False),
            ({"client_id": "shop/web", "service": True}, False, True),
        ]
        for options, group_writes, service in cases:
            options.setdefault("client_id", "shop")
            Client(config_of("abcd"), KEY, **options).close()
            self.assertEqual(calls.call_args.args[2:], (group_writes, service), options)

    def test_text_is_not_taken_for_true(self) -> None:
        for name in "service", "group_writes":
            self.assertRaises(ConfigError, Client, config_of("abcd"), KEY, client_id="shop", **{name: "false"})


class NoProofTest(LedgerTest):
    async def receipts(self) -> list[Receipt]:
        """Return those of a success and a refusal, first from a group and then from rules that have no groups."""
        found = []
        for rules in 9, 8:
            self.used.clear()
            self.client = self.open(rules_version=rules)
            done, refused = await asyncio.gather(*await self.begin(b"a", b"error no"), return_exceptions=True)
            assert isinstance(done, Receipt), done
            assert isinstance(refused, ApplicationError) and isinstance(refused.outcome, Receipt), refused
            found += [done, refused.outcome]
        return found

    async def test_asking_for_the_proof_fails_whichever_way_the_write_has_gone(self) -> None:
        for receipt in await self.receipts():
            with self.assertRaisesRegex(NoProofError, "was executed.*service=False") as caught:
                getattr(receipt, "proof", "")  # Not even a default may hide the error.
            self.assertFalse(caught.exception.retryable)

    async def test_the_error_says_how_to_fetch_the_proof(self) -> None:
        (receipt,) = await self.write(b"a")
        with self.assertRaises(NoProofError) as caught:
            receipt.proof
        ((number, client),) = re.findall(r"receipt\((\d+), client_id='(.*?)'\)", str(caught.exception))

        fetched = await self.client.receipt(client, int(number), deadline())
        self.assertEqual(verify_receipt(config_of("abcd"), fetched.proof).op, b"a")

    async def test_logging_and_copying_never_fail_and_never_show_a_proof(self) -> None:
        for receipt in await self.receipts():
            error, atomic = ApplicationError("no", receipt), AtomicResult((), receipt)
            with self.assertLogs("test") as logged:
                logging.getLogger("test").info("%s %r %s", receipt, receipt, vars(error))
            shown = [logged.output, pprint.pformat(receipt, width=1), vars(receipt), asdict(receipt), asdict(atomic)]
            self.assertNotIn("proof", str(shown))
            self.assertNotIn("", astuple(receipt))

            copies = [copy.copy(receipt), copy.deepcopy(receipt), replace(receipt), pickle.loads(pickle.dumps(receipt))]
            carriers: list[Any] = [error, atomic]
            for carrier in carriers:
                copies += [copy.deepcopy(carrier).outcome, pickle.loads(pickle.dumps(carrier)).outcome]
            for other in copies:
                self.assertEqual((other, hash(other)), (receipt, hash(receipt)))
                self.assertRaises(NoProofError, getattr, other, "proof")

    async def test_a_receipt_that_has_a_proof_keeps_it_in_copies(self) -> None:
        (receipt,) = await self.write(b"a")
        fetched = await self.client.receipt(None, receipt.number, deadline())
        self.assertEqual([asdict(fetched)["proof"], replace(fetched).proof], [fetched.proof] * 2)
