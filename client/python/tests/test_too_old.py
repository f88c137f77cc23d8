"""Tests what a client makes of replicas that lack a feature of the previous release."""

from fakes import BATCH, ClusterTest, Json, answer, deadline, page
from pbft_client import ConfigError, RefusedError
from pbft_client._answer import Subject
from pbft_client._encoding import from_base64
from pbft_client._feed import PageState, RawEntry
from pbft_client._follow import Follower, Pager

ALL = range(4)
TOO_OLD = "too old for this client, and must be upgraded to release 0.11"


class TooOldTest(ClusterTest):
    def pager(self) -> Pager:
        cluster = self.connect(rules_version=6)
        return Pager(lambda: cluster, 120)

    async def test_a_feed_names_the_release_instead_of_doing_without_stamps(self) -> None:
        self.lie("LOG", lambda _: RefusedError("INVALID_ARGUMENT", "no stamps"), at=ALL)
        with self.assertRaisesRegex(RefusedError, TOO_OLD + ".*no stamps"):
            await self.pager().page(Subject.LOG, "1.0")

    async def test_a_replica_that_poses_as_too_old_is_passed_over(self) -> None:
        self.lie("LOG", self.answering(page(PageState.ENTRIES, BATCH + 1)), at=ALL)
        self.lie("LOG", lambda _: RefusedError("INVALID_ARGUMENT", "no stamps"))
        self.assertEqual((await self.pager().page(Subject.LOG, "1.0")).next.batch, BATCH + 1)
        self.assertEqual(self.asked("LOG"), [0, 1])

    async def test_a_missing_path_is_blamed_on_the_release_only_at_a_replica(self) -> None:
        self.lie("NUMBERS", lambda _: RefusedError("NOT_FOUND", "there is no route"), at=ALL)
        with self.assertRaises(RefusedError) as caught:
            await self.connect(relays=1).confirm(deadline())
        self.assertNotIn(TOO_OLD, str(caught.exception))

        cluster = self.connect()
        with self.assertRaisesRegex(RefusedError, TOO_OLD):
            await cluster.reconfirm_at(self.endpoint(0))

    async def test_the_callers_mistakes_are_not_blamed_on_the_release(self) -> None:
        for position in "1" * 21, "1." + "1" * 11:
            with self.assertRaises(ConfigError):
                await Follower(self.pager(), Subject.LOG, position, RawEntry.operation).step()

        def filtering(call: Json) -> Json:
            if len(from_base64(call["op"]).partition(b" ")[2]) > 1024:
                return RefusedError("INVALID_ARGUMENT", "the prefix is too long")
            return {"answer": answer(call, page(PageState.ENTRIES, BATCH + 1))}

        self.lie("EVENTS", filtering, at=ALL)
        self.assertEqual(await Follower(self.pager(), Subject.EVENTS, "1.0", RawEntry.event, "t" * 2000).step(), [])
