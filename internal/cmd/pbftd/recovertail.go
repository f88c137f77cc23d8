package pbftd

import (
	"errors"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/replica/offline"
)

// Numbers alone cannot show that one state contains another, because two logs may have accepted different batches at
// the same number. A vote for a seal therefore has a third block, with the digests at the end of the sealed log.
// Releases up to 0.5 ignore it.
const (
	tailType            = "PBFT VOTE TAIL"
	tagTail  crypto.Tag = "pbft1/tail\x00"
)

// signTail returns the encoded tail for a vote, or nil if the ballot has none.
func (b *ballot) signTail(signer crypto.Signer, vote string) []byte {
	if b.tail == nil {
		return nil
	}

	encoded := b.tail.Append(nil)
	signature := signer.Sign(b.plan.Cluster, tagTail, b.tailStatement(vote, encoded))
	return crypto.AppendBytes(crypto.AppendBytes(nil, encoded), signature[:])
}

// tailStatement returns the bytes to sign, which tie a tail to the other two blocks.
func (b *ballot) tailStatement(vote string, tail []byte) []byte {
	return crypto.AppendBytes(crypto.AppendString(b.reach.encode(), vote), tail)
}

// readTail verifies the encoded tail that came with a ballot, and adds it to the ballot.
func (b *ballot) readTail(data []byte) error {
	in := crypto.NewReader(data)
	encoded := in.Bytes()
	signature := in.Bytes()
	tail, err := offline.ParseTail(encoded)
	if err != nil || in.Done() != nil || tail.Committed > b.reach.committed {
		return errors.New("its third block is malformed")
	}

	if err := crypto.Verify(b.key, b.plan.Cluster, tagTail, b.tailStatement(b.vote, encoded), signature); err != nil {
		return err
	}
	b.tail = tail
	return nil
}

// log returns the end of the log that the voter has sealed. Without a tail, the state has only committed batches.
func (b *ballot) log() *offline.Tail {
	if b.tail == nil {
		return &offline.Tail{Committed: b.reach.executed}
	}
	return b.tail
}

// kept returns the part of the voter's log that is in its state.
func (b *ballot) kept() *offline.Tail { return b.log().UpTo(b.reach.executed) }

// committed returns the last batch that the voter knows to be committed. The reach alone overstates that, because it
// counts the accepted batches in the state too.
func (b *ballot) committed() uint64 {
	if b.reach.committed > b.reach.executed {
		return b.reach.committed
	}
	return b.log().Committed
}

// exceeds reports whether the voter knows of a batch that may have been answered, and that kept may lack. If so, it
// returns the number of one.
func (b *ballot) exceeds(kept *offline.Tail) (uint64, bool) {
	if lacking := kept.Lacks(b.log()); len(lacking) > 0 {
		return lacking[0].N, true
	}

	// The reach goes beyond the tail in a vote of release 0.5, and if a borrower has given up batches of its own.
	last := b.committed()
	if b.reach.accepted > b.log().Last() {
		last = max(last, b.reach.accepted)
	}
	return last, last > kept.Last()
}
