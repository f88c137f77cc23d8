import json
import tempfile
import unittest
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from pbft_client import Config, ConfigError, Key, Replica

SAMPLES = Path(__file__).parents[3] / "internal/cluster/config/testdata/samples"
A, B = (f"MCowBQYDK2VwAyEA{letter * 42}A=" for letter in "ab")
FILE = f"""
cluster_id: {"1" * 64}
nodes:
  - {{host: "::1", port: 1, key: {A}}}
  - removed: true
  - {{host: b, port: 2, key: {B}}}
# no vote yet: {B}
"""


def expected_cluster(path: Path) -> Config:
    cluster = json.loads(path.read_text())
    return Config(
        cluster_id=cluster["clusterId"],
        replicas=tuple(replica and Replica(**replica) for replica in cluster["replicas"]),
        epoch=cluster["epoch"],
        client_window=cluster["clientWindow"],
        rules_version=cluster["rulesVersion"],
        state_machine=cluster["stateMachine"],
        max_drift=cluster["maxDrift"],
        view_change_timeout=cluster["viewChangeTimeout"],
    )


class ConfigTest(unittest.TestCase):
    def samples(self, pattern: str) -> list[Path]:
        paths = sorted(SAMPLES.glob(pattern))
        self.assertTrue(paths, f"no sample matches {pattern}")
        return paths

    def test_each_sample_gives_the_cluster_that_the_replicas_read(self) -> None:
        for expected in self.samples("*/cluster.json"):
            for path in self.samples(f"{expected.parent.name}/*.yaml"):
                with self.subTest(path):
                    self.assertEqual(Config.load(path), expected_cluster(expected))

    def test_the_faulty_samples_are_refused(self) -> None:
        for path in self.samples("refused/*.yaml"):
            with self.subTest(path):
                self.assertRaises(ConfigError, Config.load, path)

    def test_a_cluster_without_keys_is_refused_for_that_reason(self) -> None:
        self.assertRaisesRegex(ConfigError, "a cluster with keys", Config.parse, "nodes: [{host: a, port: 1}]")

    def test_removed_and_joining_replicas_keep_their_indexes(self) -> None:
        self.assertEqual(Config.parse(FILE).replicas, (Replica(A, "::1", 1), None, Replica(B, "b", 2, votes=False)))

    def test_a_saved_file_loads_unchanged(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "members.yaml")
            for config in Config.parse(FILE), Config.parse(FILE + "epoch: 7\nclient_window: 64\nmax_drift: 20 ms"):
                config.save(path)
                self.assertEqual(Config.load(path), config)
            self.assertEqual(list(path.parent.iterdir()), [path])

    def test_times_are_read_as_the_replicas_read_them(self) -> None:
        times = {"": 5, "9": 9, ".5": 0.5, "500 ms": 0.5, "2 seconds": 2, "'1 min'": 60, "1m30s": 90, "0x10": 3600}
        for text, seconds in times.items():
            self.assertEqual(Config.parse(f"{FILE}max_drift: {text}\nloss%: 0").max_drift, seconds, text)

    def test_files_load_as_windows_saves_them(self) -> None:
        pem = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "file")
            for encoding in "utf-8-sig", "utf-16", "utf-16-be":
                path.write_text(FILE, encoding, newline="\r\n")
                self.assertEqual(Config.load(path), Config.parse(FILE))
                path.write_text(pem, encoding, newline="\r\n")
                self.assertEqual(Key.load(path).public_key, Key.parse(pem).public_key)

    def test_unusable_files_are_refused(self) -> None:
        for text in "", "[", FILE.replace("nodes", "hosts"), FILE.replace(B, A, 1), FILE.replace(A, "none"):
            with self.subTest(text):
                self.assertRaises(ConfigError, Config.parse, text)
        self.assertRaises(ConfigError, Key.parse, A)
        self.assertRaisesRegex(ConfigError, "encrypted", Key.parse, "-----BEGIN OPENSSH PRIVATE KEY-----")
