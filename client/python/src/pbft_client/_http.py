"""The little of HTTP/1.1 that a client needs. The standard library has no client for asyncio."""

import asyncio
import re
from typing import NamedTuple
from urllib.parse import quote, urlsplit

from ._errors import VerificationError, check
from ._intake import MAX_RESPONSE, Share

_PIECE = 64 << 10
# A chunk or a trailer takes as long to read as thousands of bytes, so beyond the first few they must be rare.
_FREE_LINES = 1024
_BYTES_PER_LINE = 256


class Response(NamedTuple):
    status: int
    body: bytes
    reusable: bool  # Whether the connection can carry another call.


def encode_request(method: str, url: str, headers: str, body: bytes = b"") -> bytes:
    parts = urlsplit(url)
    path = quote(parts.path, "/%")
    head = f"{method} {path} HTTP/1.1\r\nHost: {parts.netloc}\r\n{headers}\r\nContent-Length: {len(body)}"
    return head.encode() + b"\r\n\r\n" + body


async def read_response(stream: asyncio.StreamReader, share: Share) -> Response:
    """Read a response. The stream's own limit bounds the size of its header."""
    head = (await stream.readuntil(b"\r\n\r\n")).lower()
    check(re.match(rb"http/1\.[01] [2-5][0-9]{2}", head), "the response is not in HTTP/1")
    status, reusable = int(head[9:12]), head.startswith(b"http/1.1") and not re.search(rb"\nconnection:.*close", head)

    body = _Body(stream, share)
    try:
        if re.search(rb"\ntransfer-encoding:.*chunked", head):
            await body.read_chunks()
        elif length := re.search(rb"\ncontent-length:[ \t]*([0-9]{1,20})", head):
            await body.read(int(length[1]))
        else:
            await body.read_rest()
            reusable = False
        return Response(status, bytes(body.data), reusable)
    finally:
        body.data.clear()  # An error's traceback would keep it.


class _Body:
    def __init__(self, stream: asyncio.StreamReader, share: Share) -> None:
        self._stream = stream
        self._share = share
        self._lines = 0
        self.data = bytearray()

    async def read(self, size: int) -> None:
        check(size <= MAX_RESPONSE, f"the response exceeds the limit of {MAX_RESPONSE} bytes")
        for offset in range(0, size, _PIECE):
            piece = min(_PIECE, size - offset)
            await self._share.add(piece)
            self.data += await self._stream.readexactly(piece)

    async def read_rest(self) -> None:
        while piece := await self._stream.read(_PIECE):
            await self._share.add(len(piece))
            self.data += piece

    async def read_chunks(self) -> None:
        while size := await self._chunk_size():
            await self.read(size)
            await self._stream.readexactly(2)
        while (await self._line()).strip():
            pass  # Trailers are of no interest.

    async def _chunk_size(self) -> int:
        digits = re.match(rb"[0-9a-fA-F]{1,16}", await self._line())
        if not digits:
            raise VerificationError("a chunk of the response has no size")
        return int(digits[0], 16)

    async def _line(self) -> bytes:
        self._lines += 1
        check(self._lines <= _FREE_LINES + len(self.data) // _BYTES_PER_LINE, "the response comes in too many pieces")
        return await self._stream.readuntil(b"\n")
