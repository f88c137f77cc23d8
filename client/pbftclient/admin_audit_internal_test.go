package pbftclient

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

func TestALiarCanNeitherForgeNorHideAnAct(t *testing.T) {
	known, err := membership.FromReplicas(crypto.ClusterID{1}, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	// Each letter is an act. The liar answers first, followed by a correct replica that lags.
	for _, lie := range []string{"", "a", "ab", "axc", "ac", "abcd", "cba"} {
		r, p, got := &trailReader{totals: make(map[int]uint64)}, &actPage{}, ""
		for round := 0; !r.done && round < 3; round++ {
			after := int(r.after)
			for replica, trail := range []string{lie, "ab", "abc", "abc"} {
				x := &pbftv1.ListActsResponse{Total: uint64(len(trail))}
				for _, kind := range trail[min(after, len(trail)):] {
					x.Acts = append(x.Acts, &pbftv1.Act{Kind: string(kind)})
				}
				if r.add(known.Voters(), p, replica, x) {
					break
				}
			}
			for _, a := range p.confirmed {
				got += a.GetKind()
			}
			p = &actPage{}
		}
		if got != "abc" || !r.done {
			t.Errorf("beside the lie %q, the trail is %q and done is %t, want abc and true", lie, got, r.done)
		}
	}
}
