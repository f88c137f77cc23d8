package command

import (
	"errors"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// Numbers alone cannot show that one state contains another, because two logs may have different batches at the same
// number. A vote for a seal therefore has a third block, with digests from the sealed log. Each release ignores the
// blocks that it does not know, such as the fourth one in a vote of release 0.7.
const (
	tailType            = "PBFT VOTE TAIL"
	tagTail  crypto.Tag = "pbft1/tail\x00"
)

// signTail returns the third block of a vote.
func (b *ballot) signTail(signer crypto.Signer) []byte {
	content := b.tail.Append(nil)
	signature := signer.Sign(b.plan.Cluster, tagTail, b.statement(content))
	return crypto.AppendBytes(crypto.AppendBytes(nil, content), signature[:])
}

// statement returns the bytes to sign, which tie the block to the first two.
func (b *ballot) statement(content []byte) []byte {
	return crypto.AppendBytes(crypto.AppendString(b.reach.encode(), b.vote), content)
}

// readSigned verifies a block that follows the first two, and returns its content.
func (b *ballot) readSigned(tag crypto.Tag, data []byte) ([]byte, error) {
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
	content, err := b.readSigned(tagTail, data)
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

// log returns the end of the log that the voter has sealed. Without a tail, the state has only committed batches.
func (b *ballot) log() *offline.Tail {
	if b.tail == nil {
		return &offline.Tail{Committed: b.reach.committed}
	}
	return b.tail
}
