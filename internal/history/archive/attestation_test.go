package archive

import (
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func FuzzOnlyTheSignedAttestationIsAccepted(f *testing.F) {
	signer := crypto.DevelopmentSigner(crypto.ClusterID{}, 0)
	p := Panel{Voters: quorum.NewVoters(0), Keys: []crypto.PublicKey{signer.Public(), signer.Public()}}
	signed := func(replica int, state crypto.Digest) *Attestation {
		a := &Attestation{Replica: replica, Range: Range{1, 9}, Held: []Attested{{2, Marks{{1}, {2}}}, {9, Marks{{3}}}}}
		a.Sign(signer, p.Cluster, state)
		f.Add(a.Append(nil, nil))
		return a
	}
	signed(1, p.State)          // The signer has no vote.
	signed(0, crypto.Digest{1}) // This signature is for another backup.
	want := signed(0, p.State)
	previous := &Attestation{Range: Range{1, 5}, Held: []Attested{{2, Marks{{1}, {7}, {8}}}}}
	if got, err := p.Parse(want.Append(nil, previous), previous); !reflect.DeepEqual(got, want) {
		f.Fatalf("got %v, %v, want %v", got, err, want)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := p.Parse(data, nil); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("accepted %v", got)
		}
	})
}
