import asyncio
import os
import ssl
import subprocess
import tempfile
import unittest
from contextlib import closing, suppress
from unittest.mock import patch

from fakes import config_of, key_of
from pbft_client import AsyncClient, RefusedError, UnavailableError
from pbft_client._transport import Endpoint, Transport, UnexpectedKeyError

PATIENCE = 120  # This timeout only turns a hang into a failure.


class TransportTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # The servers would log each handshake that a client breaks off.

    async def serve(self, response: bytes, scheme: str = "https") -> str:
        """Return the URL of a server that has a self-signed certificate, and counts its connections."""

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self.connections += 1
            with closing(writer), suppress(EOFError, OSError, asyncio.CancelledError):
                while await reader.readuntil(b"}"):
                    writer.write(b"HTTP/1.1 %s\r\nContent-Length: 2\r\n\r\n{}" % response)

        self.connections = 0
        self.pem = self.enterContext(tempfile.NamedTemporaryFile())
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout - -subj /CN=pbft -addext".split()
        self.pem.write(subprocess.check_output([*command, "subjectAltName=IP:127.0.0.1"], stderr=subprocess.DEVNULL))
        self.pem.flush()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.pem.name)

        server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context if scheme == "https" else None)
        self.addCleanup(server.close)
        return f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def test_a_server_with_another_key_is_refused(self) -> None:
        endpoint = Endpoint(await self.serve(b"200 OK"), key_of("a"))
        with closing(Transport(direct=True)) as pool:
            for call in pool.open(endpoint), pool.post(endpoint, "/", {}):
                with self.assertRaises(UnexpectedKeyError):
                    await call

    async def test_an_untrusted_certificate_ends_a_call_unless_another_relay_is_left(self) -> None:
        async def read(*urls: str) -> None:
            async with AsyncClient(config_of("abcd"), urls=urls, timeout=PATIENCE) as client:
                await client.read("op")

        url = await self.serve(b"401 Unauthorized")
        with self.assertRaisesRegex(UnavailableError, f"SSL_CERT_FILE.*{url}: self.signed certificate") as caught:
            await read(url)
        self.assertFalse(caught.exception.retryable)

        with patch.dict(os.environ, SSL_CERT_FILE=self.pem.name), self.assertRaises(RefusedError):
            await read(url)

        other = asyncio.create_task(read(url, await self.serve(b"503 Busy\r\nConnection: close", "http")))
        while self.connections < 3 and not other.done():
            await asyncio.sleep(0.01)
        self.assertTrue(other.cancel())

    async def test_a_call_uses_the_connection_that_was_opened_for_it(self) -> None:
        endpoint = Endpoint(await self.serve(b"200 OK"))
        with closing(Transport(direct=True)) as pool:
            await pool.open(endpoint)
            await pool.post(endpoint, "/", {})
        self.assertEqual(self.connections, 1)

    async def test_no_connection_is_used_again_after_a_freeze_or_a_sleep(self) -> None:
        for name in "monotonic", "time":
            endpoints = [Endpoint(await self.serve(b"200 OK", "http")) for _ in range(2)]
            with patch("pbft_client._stopwatch.time") as clocks:
                clocks.monotonic.return_value = clocks.time.return_value = 0
                pool = self.enterContext(closing(Transport(direct=False)))
                for now, connections in (0, 2), (20, 2), (40, 2), (80, 4):
                    getattr(clocks, name).return_value = now
                    for endpoint in endpoints:
                        await pool.post(endpoint, "/", {})
                    self.assertEqual(self.connections, connections)

    async def test_forgotten_connections_cost_only_one_attempt(self) -> None:
        restarts = 0
        dropped = asyncio.Event()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            born = restarts
            with closing(writer), suppress(EOFError, OSError, asyncio.CancelledError):
                while await reader.readuntil(b"{}"):
                    if born == restarts:
                        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
                    else:
                        dropped.set()

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        endpoint = Endpoint(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with closing(server), closing(Transport(direct=False)) as pool, patch("pbft_client._transport.time") as clock:
            clock.monotonic.return_value = 0
            await asyncio.gather(*(pool.post(endpoint, "/", {}) for _ in range(3)))

            restarts += 1
            attempt = asyncio.create_task(pool.post(endpoint, "/", {}))
            await dropped.wait()
            clock.monotonic.return_value = 10
            attempt.cancel()
            await asyncio.wait([attempt])

            await asyncio.wait_for(pool.post(endpoint, "/", {}), 60)
