"""Tests who gets to see a token that allows any question."""

import base64
from unittest import mock

from fakes import FOUNDERS, ClusterTest, key_of
from pbft_client._answer import Question, Subject
from pbft_client._crypto import raw_key


class TokensTest(ClusterTest):
    async def test_a_relay_gets_only_the_token_of_a_question(self) -> None:
        await self.connect(relays=1).ask_at(self.endpoint(0), Question(Subject.READ, b"op"))
        self.assertEqual([tuple(map(bool, tokens)) for tokens in self.tokens], [(False, True)])

    async def test_a_write_shows_a_token_to_a_replica_but_not_to_a_relay(self) -> None:
        cluster = self.connect()
        self.enterContext(mock.patch.object(cluster, "reconfirm_at"))
        post = self.enterContext(mock.patch.object(cluster._transport, "post"))

        for key in key_of(FOUNDERS[0]), None:
            await cluster.post(self.endpoint(0)._replace(key=key), "/v1/submit", {})
        self.assertEqual([bool(call.args[3]) for call in post.call_args_list], [True, False])

    async def test_each_replica_gets_its_own_token_for_a_few_seconds(self) -> None:
        clock = self.enterContext(mock.patch("pbft_client._tokens.time")).time
        cluster = self.connect()
        expected = []

        # In the end, the clock is set back.
        for index, clock.return_value, expires in (0, 0, 300), (1, 1, 301), (0, 9, 300), (0, 10, 310), (0, 2, 302):
            key = key_of(FOUNDERS[index])
            await cluster.ask_at(self.endpoint(index)._replace(key=key), Question(Subject.READ, b"op"))
            expected.append((raw_key(key) + expires.to_bytes(8), ""))

        shown = [(base64.urlsafe_b64decode(own[6:] + "==")[32:72], other) for own, other in self.tokens]
        self.assertEqual(shown, expected)
