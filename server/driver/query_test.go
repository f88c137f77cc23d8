package driver

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// The executor gets each answer to its query once, and only from the replica that it asked. All other messages go
// to the core.
func TestTheExecutorGetsTheAnswersToItsQueries(t *testing.T) {
	a, b := batchOf(t, 3), batchOf(t, 4)
	committed := func(numbers ...uint64) message.Message {
		m := &message.Committed{}
		for _, n := range numbers {
			m.Entries = append(m.Entries, message.NDigest{N: n})
		}
		return m
	}
	digests, bodies := &message.FetchCommitted{From: 3, To: 9},
		&message.FetchBody{Digests: []crypto.Digest{a.Digest, b.Digest}}
	for _, tt := range []struct {
		name  string
		query message.Message // query is sent to replica 2, unless it is nil.
		from  message.ReplicaID
		m     message.Message
		taken int // taken is how many of two copies of m the executor should get.
	}{
		{"no query", nil, 2, &message.Body{Batch: a}, 0},
		{"a body", bodies, 2, &message.Body{Batch: b}, 1},
		{"another body", bodies, 2, &message.Body{Batch: batchOf(t, 5)}, 0},
		{"the body from another replica", bodies, 3, &message.Body{Batch: a}, 0},
		{"digests", digests, 2, committed(3, 9), 1},
		{"digests of later batches, too", digests, 2, committed(3, 10), 0},
		{"digests, while a body is awaited", bodies, 2, committed(3), 0},
		{"another message", bodies, 2, &message.FetchBody{}, 0},
	} {
		r := &recorder{durable: true}
		l := newLoop(t, r)
		if tt.query != nil {
			l.Take(&Item{From: FromSelf, Query: &Query{To: 2, Message: tt.query}})
		}
		stepped := 0
		l.Stepped = func(*consensus.Input, *consensus.Effects) { stepped++ }
		l.Take(&Item{From: int(tt.from), Messages: []message.Message{tt.m, tt.m}})
		if len(r.did) != tt.taken || stepped != 2-tt.taken {
			t.Errorf("%s: wrong routing: the executor got %q, and the core got %d of the 2 copies", tt.name, r.did, stepped)
		}
	}
	if !slices.Equal(bodies.Digests, []crypto.Digest{a.Digest, b.Digest}) {
		t.Error("the query was modified after it had been sent")
	}
}
