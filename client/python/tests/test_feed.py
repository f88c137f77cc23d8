import asyncio
import unittest

from pbft_client import Gap
from pbft_client._feed import AsyncFeed, Page


class FeedTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_cancelled_wait_loses_nothing(self) -> None:
        pages: dict[str, asyncio.Future[Page | None]] = {"1.0": asyncio.Future(), "2.0": asyncio.Future()}
        first, last = pages.values()
        feed = AsyncFeed(lambda position: pages.pop(position), "1.0", lambda entry: entry.event)
        with self.assertRaises(TimeoutError):
            await asyncio.wait_for(anext(feed), 0.01)
        first.set_result(([Gap("1.0", "2.0")], "2.0"))
        last.set_result(None)
        self.assertEqual([item async for item in feed], [Gap("1.0", "2.0")])
