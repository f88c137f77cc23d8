"""Follows a mirror with asyncio. The scenarios in client/typescript/test run this against kv."""

import asyncio
import sys
from contextlib import suppress

from pbft_client import AsyncClient, Delete, Put, Reset, Synced

KEY = b"north/asyncio/\xff"


async def main() -> None:
    async with AsyncClient(sys.argv[1], sys.argv[2], timeout=120) as client:
        await client.put(KEY, b"\0")
        mirror = client.mirror("north/asyncio/")
        assert await anext(mirror) == Reset("new")
        assert await anext(mirror) == Put(KEY, b"\0")
        assert isinstance(await anext(mirror), Synced)

        with suppress(TimeoutError):
            await asyncio.wait_for(anext(mirror), 0.01)
        await client.delete(KEY)
        assert await anext(item async for item in mirror if not isinstance(item, Synced)) == Delete(KEY)

    assert all([isinstance(item, Synced) async for item in mirror]), "closing the client must end the iteration"


if __name__ == "__main__":
    asyncio.run(main())
