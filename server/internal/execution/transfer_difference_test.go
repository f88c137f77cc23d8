package execution

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// crowd returns 400 keys that fall into ten buckets.
var crowd = sync.OnceValue(func() []string {
	return findKeys("", 400, func(bucket int) bool { return bucket < 10 })
})

// manyPerBucket returns batch n, which writes 40 of the keys in crowd.
func manyPerBucket(n int) *message.Batch {
	var ops []labOp
	for k := range 40 {
		size := 80
		if k%10 == 0 {
			size = 300
		}
		i := n*40 + k
		ops = append(ops, labOp{
			client: fmt.Sprint("c", k%7), number: uint64(i), key: crowd()[i%400],
			value: bytes.Repeat([]byte{byte(n), byte(k)}, size/2),
		})
	}
	return labBatch(n, ops)
}

// newNearlyCurrent returns a ring that has executed 50 batches, of which the last engine has missed the final few.
func newNearlyCurrent(t *testing.T, missed int) *ring {
	r := newRing(t, 50, 0, manyPerBucket)
	for n := 1; n <= 50-missed; n++ {
		b := manyPerBucket(n)
		r.engines[3].Execute(&consensus.Exec{
			N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%16 == 0,
		})
	}
	r.engines[3].finishCheckpoint()
	return r
}

// TestSection9_OnlyWhatDiffersIsSent checks that only the missing bucket entries and client outcomes are sent. What
// is missing is determined from the replica's last batch, not from its last checkpoint.
func TestSection9_OnlyWhatDiffersIsSent(t *testing.T) {
	r := newNearlyCurrent(t, 1)
	differences := map[message.Component]int{}
	r.lie = func(_ int, m message.Message) message.Message {
		if p, ok := m.(*message.Piece); ok {
			if p.Difference {
				differences[p.Component]++
			}
		}
		return m
	}
	r.install(50)
	written := 0
	for _, g := range manyPerBucket(50).Groups {
		written += len(g.Raw)
	}
	if differences[message.Application] == 0 || differences[message.Clients] == 0 || r.bytes > 2*written {
		t.Errorf("%d bytes of pieces were sent for a batch of %d bytes, with differences %v; want small differences",
			r.bytes, written, differences)
	}
	for i, s := range r.engines[3].sourceErrors {
		t.Errorf("source error %d: %v", i, s)
	}
	r.same(51, manyPerBucket)
}

func TestAManifestOffersThePreviousReleaseDifferences(t *testing.T) {
	r := newNearlyCurrent(t, 1)
	var offers []bool
	r.lie = func(_ int, m message.Message) message.Message {
		if manifest, ok := m.(*message.Manifest); ok && manifest.State.N > 0 {
			offers = append(offers, manifest.Differences)
		}
		return m
	}

	r.install(50)
	if len(offers) == 0 || slices.Contains(offers, false) {
		t.Errorf("the manifests say %v, want all of them to offer differences", offers)
	}
}

func TestSection9_SourcesWhoseDifferencesHaveFailedAreAskedForAll(t *testing.T) {
	for _, missed := range []int{1, 50} {
		r := newNearlyCurrent(t, missed)
		r.lie = func(from int, m message.Message) message.Message {
			switch x := m.(type) {
			case *message.Manifest:
				r.engines[3].transfer.sources[from].failedDeltas = math.MaxInt32
			case *message.Nodes:
				if len(x.Same) > 0 {
					t.Errorf("replica %d was asked for the difference of some nodes", from)
				}
			case *message.Piece:
				if x.Difference {
					t.Errorf("replica %d was asked for the difference of piece %d", from, x.Index)
				}
			}
			return m
		}

		r.install(50)
		if errs := r.engines[3].sourceErrors; len(errs) > 0 {
			t.Error(errors.Join(errs...))
		}
		r.same(51, manyPerBucket)
	}
}

// TestSection9_ADifferenceThatDoesNotFitCostsOneWholePiece checks that a bad difference is followed by a request
// for the whole piece, and that a source that sends many bad ones is asked only for whole pieces.
func TestSection9_ADifferenceThatDoesNotFitCostsOneWholePiece(t *testing.T) {
	r := newNearlyCurrent(t, 4)
	e, wrong, whole := r.engines[3], map[want]int{}, 0
	r.lie = func(_ int, m message.Message) message.Message {
		if p, ok := m.(*message.Piece); ok && p.Difference {
			wrong[want{p.Component, 0, p.Index}]++
			x := *p
			x.Data = append([]byte(nil), p.Data...)
			x.Data[len(x.Data)-1] ^= 1
			return &x
		} else if ok {
			whole++
		}
		return m
	}
	r.install(50)
	for w, times := range wrong {
		if times > 1 {
			t.Errorf("%+v was sent as a bad difference %d times, want at most once", w, times)
		}
	}
	// The whole pieces are at most ten buckets, seven clients and the history's frontier.
	if len(e.sourceErrors) > 0 || len(wrong) == 0 || whole > 10+7+1 {
		t.Errorf("%d differences did not apply, and %d whole pieces were sent: %v",
			len(wrong), whole, errors.Join(e.sourceErrors...))
	}
	r.same(51, manyPerBucket)
	var s source
	for range 10 {
		s.failedDeltas += failedDeltaWeight
	}
	if s.sendsDifferences() {
		t.Error("a source whose differences never apply was asked for more of them")
	}
}
