package transport

import (
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// signedGroups returns n signed groups from one client.
func signedGroups(t *testing.T, n int) (groups []request.GroupView) {
	t.Helper()
	signer := crypto.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	for i := range n {
		g := request.Group{Client: "alice", Session: 1, Requests: []request.Request{
			{Number: uint64(i), Kind: request.KindOperation, Op: []byte("x"), ClientTime: request.NoClientTime},
		}}
		sig := request.SignGroup(signer, testCluster, g.AppendSigned(nil))
		g.Signature = sig[:]
		view, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		groups = append(groups, view)
	}
	return groups
}

// If one signature in a proposal is invalid, the core receives the pre-prepare without its batch, which makes it leave
// the view. The same applies to a proposal with more signatures than the backups can verify in time.
func TestAProposalWithOneBadSignatureIsInvalid(t *testing.T) {
	groups := signedGroups(t, message.MaxSignedGroups+1)
	full := groups[:message.MaxSignedGroups]
	forged := append([]request.GroupView(nil), full...)
	raw := append([]byte(nil), forged[700].Raw...)
	raw[len(raw)-10] ^= 1 // Corrupt the signature, which comes just before the origin.
	var err error
	if forged[700], err = request.ParseGroup(raw); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name   string
		groups []request.GroupView
		why    string
	}{
		{"as many as a batch may have", full, ""},
		{"one of them forged", forged, "does not verify"},
		{"one too many", groups, "the limit of 1024"},
	} {
		d, refused := testDecoder()
		d.limits.MaxBatch, d.limits.MaxBatchBytes = len(groups), 1<<20
		d.limits.Signed, d.auth = true, auth.New(testCluster, nil, 1)
		m := &message.PrePrepare{
			View: 1, Batch: message.NewBatch(testCluster, message.Header{Epoch: testEpoch, N: 5}, test.groups),
		}
		msgs, err := d.frame(frameOf(testEpoch, m))
		if err != nil || len(msgs) != 1 {
			t.Fatalf("%s: got %d messages and error %v, want one message", test.name, len(msgs), err)
		}
		valid := msgs[0].(*message.PrePrepare).Batch != nil
		if valid != (test.why == "") || !valid && (len(*refused) != 1 || !strings.Contains((*refused)[0].Error(), test.why)) {
			t.Errorf("%s: wrong outcome: valid is %t, and the refusals are %v", test.name, valid, *refused)
		}
	}
}

// Clients may not have had keys in an earlier epoch. A body from such an epoch is needed only for the history, and its
// digest authenticates it. Proposals get no such exemption, because they always belong to the current epoch.
func TestABodyOfAnEarlierEpochNeedsNoSignatures(t *testing.T) {
	g := request.Group{Client: "alice", Session: 1, Requests: []request.Request{
		{Kind: request.KindOperation, Op: []byte("x"), ClientTime: request.NoClientTime},
	}}
	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	for epoch, invalid := range map[uint64]int{testEpoch - 1: 1, testEpoch: 2, testEpoch + 1: 2} {
		batch := message.NewBatch(testCluster, message.Header{Epoch: epoch, N: 5}, []request.GroupView{view})
		d, refused := testDecoder()
		d.limits.Signed, d.auth = true, auth.New(testCluster, nil, 1)
		msgs, err := d.frame(frameOf(testEpoch, &message.Body{Batch: batch}, &message.PrePrepare{Batch: batch}))
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := msgs[0].(*message.Body); ok != (invalid == 1) || len(*refused) != invalid {
			t.Errorf("epoch %d: got %T and refusals %v, want only a body from an earlier epoch to be accepted",
				epoch, msgs[0], *refused)
		}
	}
}
