package pbftclient

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A client that could not learn the rules tries an ordered read anyway, and the replicas may refuse its group.
func TestAnOrderedReadSharesNoGroupWithAWrite(t *testing.T) {
	s := &Session{c: &Client{}, kind: request.KindOperation}
	var f frame
	f.reset(&clusterLimits{group: 256, groupBytes: 1 << 20})
	for i, read := range []bool{false, false, true, true, true, false} {
		if !f.add(s, &slot{number: uint64(i + 1), call: &Call{Op: []byte("get k"), Read: read}}) {
			t.Fatalf("the message has no room for request %d", i+1)
		}
	}

	var sizes []int
	for _, g := range f.out.Groups {
		sizes = append(sizes, len(g.Requests))
	}
	if want := []int{2, 3, 1}; !slices.Equal(sizes, want) {
		t.Errorf("the groups have %v requests, want %v", sizes, want)
	}
}
