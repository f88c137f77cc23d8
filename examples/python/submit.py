"""Submits one operation to a cluster with keys, and prints the result that f+1 replicas agree on.

Usage: submit.py PBFT_YAML CLUSTER_CRT KEY_FILE CLIENT OPERATION

docs/signing.md defines the bytes that are signed here.
"""

import base64
import collections
import hashlib
import queue
import secrets
import struct
import sys
import time
from pathlib import Path

import grpc
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from pbft.v1 import client_pb2, client_pb2_grpc

NO_CLIENT_TIME = 0x7FF8000000000001


def sized(data):
    return struct.pack(">I", len(data)) + data


def public_bytes(key):
    """Returns a public key in the form that pbft.yaml has in base64. It ends with the raw key."""
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def sign_request(key, cluster_id, client, session, number, op):
    """Returns the signature of a SubmitRequest with a random session."""
    digest = hashlib.sha256(b"pbft1/value\0" + cluster_id + op).digest()
    signed_session = struct.pack(">I", (session >> 32) ^ (session & 0xFFFFFFFF)) + digest[4:8]
    request = struct.pack(">QB", number, 1) + sized(op) + struct.pack(">Q", NO_CLIENT_TIME) + sized(b"")
    group = sized(client.encode()) + signed_session + struct.pack(">I", 1) + request
    return public_bytes(key.public_key())[-32:] + key.sign(b"pbft1/group\0" + cluster_id + group)


def make_token(key, cluster_id, replica_key, expires):
    """Returns a token that proves our key to one replica."""
    fields = public_bytes(key.public_key())[-32:] + replica_key[-32:] + struct.pack(">Q", expires)
    token = fields + key.sign(b"pbft1/token\0" + cluster_id + fields)
    return "pbft1." + base64.urlsafe_b64encode(token).decode().rstrip("=")


def certificate_id(replica_key):
    """Returns the digits by which the names of a replica's certificates begin."""
    digest = hashlib.sha256(replica_key[-32:]).digest()
    return (bytes([digest[0] & 0x7F]) + digest[1:8]).hex()


def connect(node, certificates, key, cluster_id):
    """Returns a stub that trusts only this replica's certificates, so that no replica can answer twice."""
    replica_key = base64.b64decode(node["key"])
    name = "CN=pbft " + certificate_id(replica_key)
    own = [c for c in certificates if c.subject.rfc4514_string().startswith(name)]
    if not own:
        sys.exit(f"there is no certificate for {node['host']}:{node['port']}: run pbft certs again")
    roots = b"".join(c.public_bytes(serialization.Encoding.PEM) for c in own)

    def authorize(_context, done):
        done([("authorization", "Bearer " + make_token(key, cluster_id, replica_key, int(time.time()) + 600))], None)

    credentials = grpc.composite_channel_credentials(
        grpc.ssl_channel_credentials(roots), grpc.metadata_call_credentials(authorize)
    )
    host = f"[{node['host']}]" if ":" in node["host"] else node["host"]
    return client_pb2_grpc.ClientServiceStub(grpc.secure_channel(f"{host}:{node['port']}", credentials))


def ask_all(methods, request):
    """Calls all replicas at once, and yields their responses as they arrive."""
    finished = queue.SimpleQueue()
    calls = [method.future(request, timeout=15) for method in methods]
    for call in calls:
        call.add_done_callback(finished.put)
    for _ in calls:
        call = finished.get()
        if call.code() == grpc.StatusCode.OK:
            yield call.result()
        else:
            print(f"one replica says {call.code().name}: {call.details()!r}", file=sys.stderr)


def next_number(stubs, f, client):
    """Returns the f+1st highest next number, which faulty replicas cannot raise."""
    numbers = []
    for info in ask_all([s.GetClientInfo for s in stubs], client_pb2.GetClientInfoRequest(client=client)):
        numbers.append(info.next)
        if len(numbers) == len(stubs) - f:
            return sorted(numbers, reverse=True)[f]
    sys.exit("too few replicas answer; nothing was sent")


def submit(stubs, f, request):
    """Returns the first response that f+1 replicas have given. One of them is correct."""
    votes = collections.Counter()
    for r in ask_all([s.Submit for s in stubs], request):
        outcome = (r.status, r.n, r.result, r.HasField("tombstone"), r.tombstone.digest)
        votes[outcome] += 1
        if votes[outcome] > f:
            return r
    sys.exit(f"no {f + 1} replicas agree, so the outcome of request {request.number} is unknown")


def main(config_file, certificates_file, key_file, client, operation):
    config = yaml.load(Path(config_file).read_bytes(), yaml.BaseLoader)  # keeps cluster_id a string
    cluster_id = bytes.fromhex(config["cluster_id"])
    key = serialization.load_pem_private_key(Path(key_file).read_bytes(), password=None)
    certificates = x509.load_pem_x509_certificates(Path(certificates_file).read_bytes())
    stubs = [connect(node, certificates, key, cluster_id) for node in config["nodes"] if "removed" not in node]
    f = (len(stubs) - 1) // 3

    op, session, number = operation.encode(), secrets.randbits(64), next_number(stubs, f, client)
    signature = sign_request(key, cluster_id, client, session, number, op)
    request = client_pb2.SubmitRequest(client=client, session=session, number=number, op=op, signature=signature)
    response = submit(stubs, f, request)
    if response.HasField("tombstone"):
        sys.exit("the request was executed, but the replicas no longer keep its result")
    print(response.result.decode(errors="replace"))


if __name__ == "__main__":
    if len(sys.argv) != 6:
        sys.exit(__doc__)
    main(*sys.argv[1:])
