package quorum

import (
	"slices"
	"testing"
)

func TestEachReasonIsGivenOnce(t *testing.T) {
	var r Reasons
	r.Add(0, "a:1", "dial tcp 127.0.0.1:1: connect: connection refused")
	r.Add(1, "b:1", "dial tcp 127.0.0.2:1: i/o timeout")
	r.Add(2, "c:1", "dial tcp [::1]:1: connect: connection refused")
	r.Add(3, "", "replica 3 is stopping")
	r.Add(4, "", "replica 4 is stopping")

	want := []string{
		"replicas 0, 2 at a:1, c:1: connection refused",
		"replica 1 at b:1: dial tcp 127.0.0.2:1: i/o timeout",
		"replicas 3, 4: the replica is stopping",
	}
	if got := r.Lines(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
