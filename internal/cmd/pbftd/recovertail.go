package pbftd

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/replica/offline"
)

// Numbers alone cannot show that one state contains another, because two logs may have different batches at the same
// number. A vote for a seal therefore has a third block, with digests from the sealed log. If the host's own log is
// intact, a fourth block has its testimony, even if the host votes for a copy. Each release ignores the blocks that it
// does not know.
const (
	tailType                 = "PBFT VOTE TAIL"
	testimonyType            = "PBFT VOTE TESTIMONY"
	tagTail       crypto.Tag = "pbft1/tail\x00"
	tagTestimony  crypto.Tag = "pbft1/testimony\x00"
)

// signBlock returns the third or the fourth block of a vote.
func (b *ballot) signBlock(signer crypto.Signer, tag crypto.Tag, content []byte) []byte {
	signature := signer.Sign(b.plan.Cluster, tag, b.statement(content))
	return crypto.AppendBytes(crypto.AppendBytes(nil, content), signature[:])
}

// statement returns the bytes to sign, which tie a block to the first two.
func (b *ballot) statement(content []byte) []byte {
	return crypto.AppendBytes(crypto.AppendString(b.reach.encode(), b.vote), content)
}

// openBlock verifies what signBlock has returned, and returns its content.
func (b *ballot) openBlock(tag crypto.Tag, data []byte) ([]byte, error) {
	in := crypto.NewReader(data)
	content := in.Bytes()
	signature := in.Bytes()
	if err := in.Done(); err != nil {
		return nil, err
	}
	return content, crypto.Verify(b.key, b.plan.Cluster, tag, b.statement(content), signature)
}

// readTail verifies the encoded tail that came with a ballot, and adds it to the ballot.
func (b *ballot) readTail(data []byte) error {
	content, err := b.openBlock(tagTail, data)
	if err != nil {
		return err
	}

	tail, err := offline.ParseTail(content)
	if err != nil || tail.Committed > b.reach.committed {
		return errors.New("its third block is malformed")
	}
	b.tail = tail
	return nil
}

// readTestimony is like readTail, for the fourth block.
func (b *ballot) readTestimony(data []byte) error {
	content, err := b.openBlock(tagTestimony, data)
	if err != nil {
		return err
	}

	if b.testimony, err = offline.ParseTestimony(content); err != nil {
		return fmt.Errorf("its fourth block is malformed: %w", err)
	}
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

// available returns the part of the voter's log that it could put into a state, with --up-to.
func (b *ballot) available() *offline.Tail {
	w := b.testimony
	if w == nil || b.reach.origin != ownData || b.reach.committed > b.reach.executed || w.Halted {
		return b.kept()
	}
	return b.kept().Continued(w.Log.UpTo(w.Executable))
}

// committed returns the last batch that the voter knows to be committed. The reach alone overstates that, because it
// counts the accepted batches in the state too.
func (b *ballot) committed() uint64 {
	if b.reach.committed > b.reach.executed {
		return b.reach.committed
	}
	return b.log().Committed
}

// witness returns the voter's testimony, or nil if it has no intact log of its own. A vote of release 0.6 does not say
// what the replica has prepared, which may therefore be anything that it has accepted.
func (b *ballot) witness() *offline.Testimony {
	if b.testimony == nil && b.tail != nil && b.reach.origin == ownData {
		return &offline.Testimony{Log: b.tail, Prepared: b.tail.Last()}
	}
	return b.testimony
}

// forOwnLog returns a ballot, for no state, with the claims of a borrower's own log. Borrowing does not withdraw them.
func (b *ballot) forOwnLog() *ballot {
	w := b.testimony
	return &ballot{
		plan:      b.plan,
		replica:   b.replica,
		reach:     reach{origin: copiedData},
		tail:      w.Log.UpTo(w.Claimed),
		testimony: w,
	}
}
