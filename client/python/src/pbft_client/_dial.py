"""Connects to a host that may have several addresses."""

import asyncio
import socket
from typing import Any

from ._runtime import in_thread, runtime

_CONNECT_TIMEOUT = 10
# An address has this many seconds to itself before the next one is tried too, since a firewall may drop its packets.
_HEAD_START = 0.25

_Attempt = asyncio.Task[socket.socket]


async def dial(host: str, port: int) -> socket.socket:
    """Connect to the first address of a host that accepts.

    asyncio can do so too, but would not reveal the sockets that a forked child must close.
    """
    untried = await _resolve(host, port)
    attempts: set[_Attempt] = set()
    try:
        while True:
            if untried:
                attempts.add(asyncio.create_task(_connect(*untried.pop(0))))

            patience = _HEAD_START if untried else None
            done, _ = await asyncio.wait(attempts, timeout=patience, return_when=asyncio.FIRST_COMPLETED)
            for attempt in done:
                attempts.remove(attempt)
                was_last = not attempts and not untried
                if attempt.exception() is None or was_last:
                    return attempt.result()
    finally:
        for attempt in attempts:
            attempt.cancel()
            attempt.add_done_callback(_close)


async def _resolve(host: str, port: int) -> list[tuple[int, Any]]:
    def resolve(flags: int) -> list[Any]:
        # eventlet replaces this function with one whose parameters have other names.
        return socket.getaddrinfo(host, port, socket.AF_UNSPEC, socket.SOCK_STREAM, 0, flags)

    try:
        found = resolve(socket.AI_NUMERICHOST)
    except socket.gaierror:
        found = await in_thread(lambda: resolve(0))
    return [(family, address) for family, _, _, _, address in found]


async def _connect(family: int, address: Any) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    runtime().sockets.add(sock)
    try:
        sock.setblocking(False)
        async with asyncio.timeout(_CONNECT_TIMEOUT):
            await asyncio.get_running_loop().sock_connect(sock, address)
    except BaseException:
        sock.close()
        raise
    return sock


def _close(attempt: _Attempt) -> None:
    """Close the connection of an attempt that had succeeded before it could be cancelled."""
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close()
