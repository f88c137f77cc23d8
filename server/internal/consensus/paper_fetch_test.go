package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Two faulty replicas out of seven, and one that they misled, prepared a different batch from the committed one. A
// replica that switched to fetching that body would never execute or vote for a checkpoint, and the faulty replicas
// could then fill the window for everybody.
func TestSection4_4_WhatIsCommittedIsFetchedFirst(t *testing.T) {
	l := newLab(t, 7, 6, nil)
	good, other := l.batch(1, "a", 1), l.batch(1, "liar", 1)
	for i := 3; i < 6; i++ {
		l.hear(i, &message.Committed{Entries: []message.NDigest{{N: 1, Digest: good.Digest}}})
	}
	for i := range 3 {
		l.hear(i, &message.Prepare{N: 1, Digest: other.Digest})
	}
	l.want(l.hear(0, &message.Body{Batch: other}), "unsolicited")
	l.want(l.ticks(int(l.Replica.c.RetryFirst)), "fetch-body")
	l.want(l.hear(3, &message.Body{Batch: good}), "execute n1")
}
