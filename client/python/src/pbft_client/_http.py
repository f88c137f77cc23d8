"""The little of HTTP/1.1 that a client needs. The standard library has no client for asyncio."""

import asyncio
import re
from typing import NamedTuple
from urllib.parse import quote, urlsplit

from ._errors import VerificationError, check

MAX_RESPONSE = 96 << 20


class Response(NamedTuple):
    status: int
    body: bytes
    reusable: bool  # Whether the connection can carry another call.


def encode_request(method: str, url: str, headers: str, body: bytes = b"") -> bytes:
    parts = urlsplit(url)
    path = quote(parts.path, "/%")
    head = f"{method} {path} HTTP/1.1\r\nHost: {parts.netloc}\r\n{headers}\r\nContent-Length: {len(body)}"
    return head.encode() + b"\r\n\r\n" + body


async def read_response(stream: asyncio.StreamReader) -> Response:
    """Read a response. The stream's own limit bounds the size of its header."""
    head = (await stream.readuntil(b"\r\n\r\n")).lower()
    check(re.match(rb"http/1\.[01] [2-5][0-9]{2}", head), "the response is not in HTTP/1")
    status, reusable = int(head[9:12]), head.startswith(b"http/1.1") and not re.search(rb"\nconnection:.*close", head)
    if re.search(rb"\ntransfer-encoding:.*chunked", head):
        return Response(status, await _read_chunks(stream), reusable)
    if length := re.search(rb"\ncontent-length:[ \t]*([0-9]{1,20})", head):
        _check_size(int(length[1]))
        return Response(status, await stream.readexactly(int(length[1])), reusable)
    body = bytearray()
    while chunk := await stream.read(1 << 16):
        body += chunk
        _check_size(len(body))
    return Response(status, bytes(body), reusable=False)


async def _read_chunks(stream: asyncio.StreamReader) -> bytes:
    body = bytearray()
    while digits := re.match(rb"[0-9a-fA-F]{1,16}", await stream.readuntil(b"\n")):
        size = int(digits[0], 16)
        if size == 0:
            while (await stream.readuntil(b"\n")).strip():
                pass  # Trailers are of no interest.
            return bytes(body)
        _check_size(len(body) + size)
        body += (await stream.readexactly(size + 2))[:-2]
    raise VerificationError("a chunk of the response has no size")


def _check_size(size: int) -> None:
    check(size <= MAX_RESPONSE, f"the response exceeds the limit of {MAX_RESPONSE} bytes")
