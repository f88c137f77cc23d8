import asyncio
import unittest

from pbft_client import Gap
from pbft_client._follow import AsyncFeed


class FeedTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_cancelled_wait_loses_nothing(self) -> None:
        pages: list[asyncio.Future[list[Gap] | None]] = [asyncio.Future(), asyncio.Future()]
        first, last = pages
        feed = AsyncFeed(lambda: pages.pop(0))
        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(anext(feed), 0.01)
        first.set_result([Gap("1.0", "2.0")])
        last.set_result(None)
        self.assertEqual([item async for item in feed], [Gap("1.0", "2.0")])
