import asyncio
import unittest

from pbft_client import VerificationError
from pbft_client._http import Response, read_response
from pbft_client._intake import Intake

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


async def read(data: bytes) -> Response:
    stream = asyncio.StreamReader()
    stream.feed_data(data)
    stream.feed_eof()
    response = await read_response(stream, Intake().share(""))
    assert stream.at_eof(), "the rest would be taken for the next response"
    return response


class ResponseTest(unittest.IsolatedAsyncioTestCase):
    async def test_each_framing_of_a_body_is_read(self) -> None:
        for data, reusable in (
            (OK + b"content-length: 3\r\n\r\nabc", True),
            (OK + b"Content-Length: 3\r\nConnection: Close\r\n\r\nabc", False),
            (CHUNKED + b"1;x=y\r\na\r\n2\r\nbc\r\n0\r\nA: b\r\n\r\n", True),
            (b"HTTP/1.0 200 OK\r\n\r\nabc", False),
        ):
            self.assertEqual(await read(data), (200, b"abc", reusable))

    async def test_malformed_and_oversized_responses_are_refused(self) -> None:
        for data in (
            b"SSH\r\n\r\n",
            OK + b"Content-Length: 999999999\r\n\r\n",
            CHUNKED + b"fffffff\n",
            CHUNKED + b"-1\n",
        ):
            with self.subTest(data), self.assertRaises(VerificationError):
                await read(data)

    async def test_a_response_may_have_many_chunks_only_if_they_are_large(self) -> None:
        chunk = b"100\r\n%s\r\n" % bytes(256)
        self.assertEqual((await read(CHUNKED + chunk * 2000 + b"0\r\n\r\n")).body, bytes(512_000))
        for data in b"1\r\na\r\n" * 2000 + b"0\r\n\r\n", b"0\r\n" + b"A: b\r\n" * 2000 + b"\r\n":
            with self.assertRaises(VerificationError):
                await read(CHUNKED + data)
