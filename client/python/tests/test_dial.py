import asyncio
import socket
import unittest
from collections import defaultdict
from unittest.mock import patch

from pbft_client._dial import dial
from pbft_client._runtime import runtime

PATIENCE = 120  # This timeout only turns a hang into a failure.
FOREVER = 10 * PATIENCE


class DialTest(unittest.IsolatedAsyncioTestCase):
    """The host has two addresses, and the test decides when and how the attempt at each one ends."""

    async def asyncSetUp(self) -> None:
        loop = asyncio.get_running_loop()
        self.sockets: dict[int, asyncio.Future[socket.socket]] = defaultdict(loop.create_future)
        self.outcomes: dict[int, asyncio.Future[None]] = defaultdict(loop.create_future)

        async def connect(sock: socket.socket, address: tuple[str, int]) -> None:
            self.addCleanup(sock.close)
            self.sockets[address[1]].set_result(sock)
            await self.outcomes[address[1]]

        addresses = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port)) for port in (1, 2)]
        self.enterContext(patch("socket.getaddrinfo", return_value=addresses))
        self.enterContext(patch.object(loop, "sock_connect", connect))
        self.enterContext(patch("pbft_client._dial._CONNECT_TIMEOUT", FOREVER))

    async def start_both(self) -> tuple[asyncio.Task[socket.socket], socket.socket, socket.socket]:
        dialing = asyncio.create_task(dial("host", 0))
        await asyncio.wait([self.sockets[2]], timeout=PATIENCE)
        self.assertTrue(self.sockets[2].done(), "the second address was not tried")
        return dialing, self.sockets[1].result(), self.sockets[2].result()

    async def assert_closed(self, *sockets: socket.socket) -> None:
        async with asyncio.timeout(PATIENCE):
            while any(sock.fileno() >= 0 for sock in sockets):
                await asyncio.sleep(0.001)

    async def test_a_silent_address_does_not_hold_up_the_next(self) -> None:
        dialing, first, second = await self.start_both()
        self.outcomes[2].set_result(None)
        self.assertIs(await dialing, second)
        await self.assert_closed(first)

    async def test_a_slow_address_can_still_succeed(self) -> None:
        dialing, first, second = await self.start_both()
        self.outcomes[2].set_exception(ConnectionRefusedError())
        await self.assert_closed(second)
        self.outcomes[1].set_result(None)
        self.assertIs(await dialing, first)

    async def test_only_one_of_two_connections_stays_open(self) -> None:
        dialing, first, second = await self.start_both()
        self.outcomes[1].set_result(None)
        self.outcomes[2].set_result(None)
        winner = await dialing
        await self.assert_closed(second if winner is first else first)
        self.assertGreaterEqual(winner.fileno(), 0)

    async def test_a_cancelled_call_closes_the_sockets_of_which_a_fork_would_know(self) -> None:
        dialing, first, second = await self.start_both()
        self.assertLessEqual({first, second}, set(runtime().sockets))
        dialing.cancel()
        await self.assert_closed(first, second)

    async def test_a_refusal_ends_the_head_start(self) -> None:
        with patch("pbft_client._dial._HEAD_START", FOREVER):
            self.outcomes[1].set_exception(ConnectionRefusedError())
            dialing, _, _ = await self.start_both()

        self.outcomes[2].set_exception(OSError("no route"))
        with self.assertRaisesRegex(OSError, "no route"):
            await dialing
