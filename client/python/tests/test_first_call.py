import asyncio
import time
from unittest import mock

from fakes import ClusterTest, Json, deadline, honest, settle
from pbft_client import UnavailableError
from pbft_client._calls import Calls
from pbft_client._ranking import Ranking
from pbft_client._transport import Endpoint

ORDER = Ranking.order
NEAR = 2


class FirstCallTest(ClusterTest):
    """One replica is near. The handshakes with the others end only when the test says so."""

    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch.object(Ranking, "order", ORDER))
        self.enterContext(mock.patch.multiple("pbft_client._cluster", _FIRST_CONTACT=3600, _PROBE_TIMEOUT=3600))
        self.now = 0.0
        for module in "_ranking", "_cluster":
            self.enterContext(mock.patch(f"pbft_client.{module}.time", monotonic=lambda: self.now, time=time.time))

        async def handshake(endpoint: Endpoint) -> None:
            if endpoint.url != self.endpoint(NEAR).url:
                await self.distant.wait()

        self.distant = asyncio.Event()
        self.handshake.side_effect = handshake

    async def take(self, seconds: float, call: Json) -> Json:
        self.now += seconds
        return await honest(call)

    async def never(self, _: object) -> None:
        await asyncio.Future()

    async def test_the_first_call_goes_to_the_replica_whose_handshake_ends_first(self) -> None:
        self.serve("NUMBERS", self.never)
        for _ in range(10):
            await Calls(self.connect(), "shop").read(b"op", False, deadline())
        self.assertEqual((self.asked("READ"), self.handshake.call_count), ([NEAR] * 10, 10 * 5))

    async def test_a_near_replica_that_holds_its_probe_loses_its_turn(self) -> None:
        self.serve("NUMBERS", lambda call: self.take(0.05, call))
        self.serve("NUMBERS", self.never, at=[NEAR])
        calls = Calls(self.connect(), "shop")
        await calls.read(b"op", False, deadline())

        self.distant.set()
        await settle()
        await calls.read(b"op", False, deadline())
        self.assertEqual([index == NEAR for index in self.asked("READ")], [True, False])

    async def test_a_near_replica_that_dawdles_over_calls_loses_its_turn(self) -> None:
        for subject in "NUMBERS", "READ":
            self.serve(subject, lambda call: self.take(0.05, call))
        self.serve("NUMBERS", honest, at=[NEAR])
        self.serve("READ", lambda call: self.take(0.9, call), at=[NEAR])

        calls = Calls(self.connect(), "shop")
        await calls.cluster.confirm(deadline())
        await settle()
        self.distant.set()
        await settle()

        for _ in range(10):
            await calls.read(b"op", False, deadline())
        self.assertEqual([index == NEAR for index in self.asked("READ")], [True] * 3 + [False] * 7)

    async def test_a_call_goes_on_if_no_handshake_succeeds(self) -> None:
        self.handshake.side_effect = ConnectionRefusedError
        await Calls(self.connect(), "shop").read(b"op", False, deadline())

    async def test_closing_the_client_ends_the_wait_for_a_handshake(self) -> None:
        self.handshake.side_effect = self.never
        cluster = self.connect()
        call = asyncio.create_task(cluster.confirm(deadline()))
        await settle()
        cluster.close()
        await settle()
        self.assertRaisesRegex(UnavailableError, "closed", call.result)
