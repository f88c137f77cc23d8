import asyncio
import ssl
import subprocess
import tempfile
import unittest
from contextlib import closing, suppress
from unittest.mock import patch

from fakes import key_of
from pbft_client._transport import Endpoint, Transport, UnexpectedKeyError


class TransportTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_server_with_another_key_is_refused(self) -> None:
        async def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            writer.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with tempfile.NamedTemporaryFile() as pem:
            command = "openssl req -x509 -newkey ed25519 -nodes -keyout - -subj /CN=pbft".split()
            pem.write(subprocess.run(command, capture_output=True, check=True).stdout)
            pem.flush()
            context.load_cert_chain(pem.name)

        server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
        endpoint = Endpoint(f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}", key_of("a"))
        with closing(server), closing(Transport(direct=True)) as pool, self.assertRaises(UnexpectedKeyError):
            await pool.post(endpoint, "/", {})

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
