package message

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The test cluster has four replicas in epoch 1, each with incarnation 0.
const (
	testEpoch    = 1
	testReplicas = 4
	testQuorum   = 3
)

func signer(i int) crypto.Signer { return crypto.DevelopmentSigner(testCluster, i) }

func testVerifier() *Verifier {
	v := &Verifier{Cluster: testCluster, Epoch: testEpoch, Quorum: testQuorum, Window: 256, PerNumber: 9}
	for i := range testReplicas {
		v.Members = append(v.Members, Member{Key: signer(i).Public()})
	}
	return v
}

func view(g request.Group) request.GroupView {
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err)
	}
	return v
}

func operation(number uint64, op string) request.Request {
	return request.Request{Number: number, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime}
}

func testGroups() []request.GroupView {
	return []request.GroupView{
		view(request.Group{
			Client: "alice", Session: 5, Origin: 1,
			Requests: []request.Request{operation(1, "put k v"), operation(2, "get k")},
		}),
		view(request.Group{
			Client: "bob", Session: 1 << 63, Signature: make([]byte, crypto.SignatureSize),
			Requests: []request.Request{operation(7, "")},
		}),
	}
}

func sign(m *Checkpoint) Checkpoint {
	m.Signature = signer(int(m.Replica)).Sign(testCluster, crypto.TagCheckpoint, m.AppendSigned(nil))
	return *m
}

func signViewChange(m *ViewChange) *ViewChange {
	m.Signature = signer(int(m.Replica)).Sign(testCluster, crypto.TagViewChange, m.AppendSigned(nil))
	return m
}

func signNewView(m *NewView) *NewView {
	m.Signature = signer(int(m.Replica)).Sign(testCluster, crypto.TagNewView, m.AppendSigned(nil))
	return m
}

// testCertificate returns a certificate for n with the votes of replicas 0, 1 and 3.
func testCertificate(n uint64) (c Certificate) {
	for _, i := range []ReplicaID{0, 1, 3} {
		c.Votes = append(c.Votes, sign(&Checkpoint{
			Epoch: testEpoch, Replica: i, N: n, Digest: digestOf("state"), Boundary: 1 << 20,
		}))
	}
	return c
}

func testViewChange(h uint64) *ViewChange {
	return signViewChange(&ViewChange{
		Epoch: testEpoch, Replica: 2, NewView: 6, H: h, Certificate: testCertificate(h),
		P: []PQ{{N: h + 1, Digest: digestOf("a"), View: 3}, {N: h + 2, Digest: digestOf("b"), View: 4}},
		Q: []PQ{{N: h + 1, Digest: digestOf("a"), View: 5}, {N: h + 2, Digest: digestOf("b"), View: 4}},
	})
}

func testNewView() *NewView {
	return signNewView(&NewView{
		Epoch: testEpoch, Replica: 2, View: 6, DecisionDigest: digestOf("decision"),
		ViewChanges: []ViewChangeRef{{0, digestOf("vc 0")}, {2, digestOf("vc 2")}, {3, digestOf("vc 3")}},
	})
}
