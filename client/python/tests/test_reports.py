"""Tests how a client learns of the members after a seal. A letter names a replica's key, and a digit is its port."""

import base64
from dataclasses import replace
from unittest import IsolatedAsyncioTestCase, mock

from fakes import KEY, key_of
from pbft_client import VerificationError
from pbft_client._config import Replica
from pbft_client._members import Members
from pbft_client._message import Message
from pbft_client._reports import Reports
from pbft_client._transport import Endpoint

CLUSTER = bytes(32)


def entries(file: str) -> list[tuple[str, str]]:
    return [(entry[0], entry[1]) for entry in file.split()]


def members(epoch: int, file: str) -> Members:
    return Members(CLUSTER, epoch, tuple(Replica(key_of(name), "h.test", int(port)) for name, port in entries(file)))


def configuration(epoch: int, file: str, host: str = "h.test", voters: int = 4, cluster: bytes = CLUSTER) -> Message:
    values = {"replicas": "4"}
    for i, (name, port) in enumerate(entries(file)):
        values |= {f"nodes[{i}].key": key_of(name), f"nodes[{i}].host": host, f"nodes[{i}].port": port}
    listed = [{"name": name, "value": value} for name, value in values.items()]
    present = {"epoch": epoch, "members": list(range(voters)), "values": listed}
    return Message({"cluster_id": base64.b64encode(cluster).decode(), "present": present})


async def news(known: Members, epoch: int, *files: str) -> Members | None:
    """Return what a client makes of the first replicas' reports, given their epoch and their files."""
    transport = mock.Mock(get=mock.AsyncMock(side_effect=[configuration(epoch, file) for file in files]))
    reports = Reports(transport, KEY, CLUSTER)
    for i in range(len(files)):
        await reports.fetch(Endpoint("https://h.test", known.keys[i]))
    return reports.news(known, known.epoch)


class ReportsTest(IsolatedAsyncioTestCase):
    known = members(5, "a1 b2 c3 d4")
    sealed = "a1 b2 c3 e5"

    async def test_the_replicas_files_may_have_tunnels(self) -> None:
        found = await news(self.known, 6, "a1 b2 c3 e9", "a8 b2 c3 e5", self.sealed)
        self.assertEqual(found, members(6, self.sealed))

    async def test_a_quorum_must_report_the_same_keys(self) -> None:
        self.assertIsNone(await news(self.known, 6, self.sealed, self.sealed, "a1 b2 c3 x5"))

    async def test_a_report_counts_only_on_a_pinned_connection(self) -> None:
        transport = mock.Mock(get=mock.AsyncMock(return_value=configuration(6, self.sealed)))
        reports = Reports(transport, KEY, CLUSTER)
        for i in range(4):
            await reports.fetch(Endpoint(f"https://h.test:{i}"))
        self.assertIsNone(reports.news(self.known, 5))

    async def test_a_report_cannot_fill_the_memory_with_a_host(self) -> None:
        transport = mock.Mock(get=mock.AsyncMock(return_value=configuration(6, self.sealed, "h" * 1025)))
        with self.assertRaises(VerificationError):
            await Reports(transport, KEY, CLUSTER).fetch(Endpoint("https://h.test", self.known.keys[0]))

    async def test_only_a_proof_without_settings_can_hide_a_seal(self) -> None:
        rejoined = replace(self.known, chain=(mock.Mock(epoch=mock.Mock(settings=None)),))
        changed = replace(self.known, chain=(mock.Mock(epoch=mock.Mock(settings={"replicas": "4"})),))

        self.assertEqual(await news(rejoined, 5, *[self.sealed] * 3), members(5, self.sealed))
        for known, epoch in (rejoined, 4), (changed, 5), (self.known, 5):
            self.assertIsNone(await news(known, epoch, *[self.sealed] * 3))

    async def test_a_reported_newcomer_has_no_vote(self) -> None:
        transport = mock.Mock(get=mock.AsyncMock(return_value=configuration(6, self.sealed, voters=3)))
        reports = Reports(transport, KEY, CLUSTER)
        for i in range(3):
            await reports.fetch(Endpoint("https://h.test", self.known.keys[i]))

        found = reports.news(self.known, 5)
        self.assertEqual(found and list(found.voters), [0, 1, 2])

    async def test_a_report_about_another_cluster_is_refused(self) -> None:
        transport = mock.Mock(get=mock.AsyncMock(return_value=configuration(6, self.sealed, cluster=b"x" * 32)))
        with self.assertRaises(VerificationError):
            await Reports(transport, KEY, CLUSTER).fetch(Endpoint("https://h.test", self.known.keys[0]))
