"""Tests the warning about a configuration file that still works, but is out of date."""

from dataclasses import replace

from fakes import FOUNDERS, ClusterTest, answer, chain, config_of, proof
from pbft_client._answer import Question, Subject
from pbft_client._cluster import Cluster
from pbft_client._config import Replica
from pbft_client._members import Members


def moved(count: int) -> tuple[Replica | None, ...]:
    """Return the founders, the first few of them at other addresses."""
    founders = enumerate(config_of(FOUNDERS).replicas)
    return tuple(replace(replica, host="h.test") if replica and i < count else replica for i, replica in founders)


class OutdatedTest(ClusterTest):
    async def hear(self, cluster: Cluster, proofs: list[bytes], keys: str) -> None:
        shown = {"chain": chain(proofs)}
        self.lie("READ", lambda call: {"answer": answer(call, b"", keys=keys, epoch=len(proofs)) | shown})
        await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b""))
        self.assertEqual(cluster.members.epoch, len(proofs))

    async def test_a_client_warns_once_of_a_retired_key(self) -> None:
        proofs = [proof(1), proof(2, after="abce"), proof(3, "abce", "abfe")]
        cluster = self.connect()
        with self.assertNoLogs("pbft_client"):
            await self.hear(cluster, proofs[:1], FOUNDERS)
            await self.hear(self.connect(keys="abfe"), [*proofs, proof(4, "abfe", "abfe")], "abfe")

        with self.assertLogs("pbft_client", "WARNING") as logged:
            await self.hear(cluster, proofs[:2], "abce")
            await self.hear(cluster, proofs, "abfe")
        self.assertEqual(len(logged.output), 1)
        self.assertIn("retired key of replica 3", logged.output[0])

    def test_addresses_count_only_if_the_cluster_has_left_too_many(self) -> None:
        file = config_of(FOUNDERS)
        known = Members.of(file).follow([proof(1)], 1)
        self.assertEqual(known.outdates(replace(file, replicas=moved(4))), "", "these are tunnels")
        self.assertEqual(replace(known, replicas=moved(1)).outdates(file), "")
        self.assertIn("old addresses for replicas 0 and 1", replace(known, replicas=moved(2)).outdates(file))
