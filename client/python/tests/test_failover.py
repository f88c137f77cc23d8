import asyncio
import math
import socket
import struct
import unittest
from unittest import mock

from pbft_client._failover import Failover, HedgeBudget, Plan
from pbft_client._message import Message
from pbft_client._ranking import Ranking
from pbft_client._transport import Endpoint, Transport

PATIENCE = 120  # This timeout only turns a hang into a failure.
RESPONSE = b'HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n{"alive": true}'


class HedgeTest(unittest.TestCase):
    def test_patience_grows_only_while_all_answers_are_slow(self) -> None:
        hedges = HedgeBudget()
        self.assertEqual(hedges.stretch(1), 1)
        for took, patience in [(0.1, 1), (1.5, 1), (9, 1), (9, 3), (9, 4), (0.1, 1)]:
            hedges.served(took)
            self.assertEqual(hedges.stretch(1), patience)


class FailoverTest(unittest.IsolatedAsyncioTestCase):
    def refusing(self) -> Endpoint:
        bound = self.enterContext(socket.socket())
        bound.bind(("127.0.0.1", 0))
        return Endpoint(f"http://127.0.0.1:{bound.getsockname()[1]}")

    async def serving(self, response: bytes, reset: bool = False) -> Endpoint:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.readuntil(b"{}")
            if reset:
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.write(response)
            writer.close()

        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        self.addCleanup(server.close)
        return Endpoint(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")

    async def test_a_refused_or_broken_connection_is_replaced_without_a_timer(self) -> None:
        endpoints = [
            self.refusing(),
            await self.serving(b"", reset=True),
            await self.serving(b""),
            await self.serving(RESPONSE[:-1]),
            await self.serving(RESPONSE),
        ]
        transport = Transport(direct=False)
        self.addCleanup(transport.close)
        tried = []

        async def attempt(endpoint: Endpoint) -> Message:
            tried.append(endpoint)
            return await transport.post(endpoint, "/", {})

        plan = Plan(
            endpoints=lambda: endpoints,
            attempt=attempt,
            refusals_needed=lambda _: math.inf,
            weak_quorum=1,
            patience=1,
            hedges=HedgeBudget(),
            ranking=Ranking(),
            closed=lambda: False,
        )

        # With the clock stopped and the pauses this long, any wait would outlast the test.
        clock = mock.Mock(monotonic=lambda: 1)
        with mock.patch.multiple("pbft_client._failover", time=clock, _FIRST_PAUSE=3600, _HEDGE_INTERVAL=3600):
            answer = await asyncio.wait_for(Failover(plan).run(math.inf), PATIENCE)

        self.assertTrue(answer.flag("alive"))
        self.assertEqual(tried, endpoints)
