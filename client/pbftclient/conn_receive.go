package pbftclient

import (
	"cmp"

	"github.com/pbft-go/pbft/wire"
)

// receive handles a message from the replica. An error ends the stream.
func (k *conn) receive(in *wire.SessionResponse) error {
	k.digest(in) // hashing is most of the work, so it happens outside the mutex
	ended, err := k.count(in)
	finished(ended)
	clear(ended)
	return err
}

// count locks the client's mutex, counts the replies in a message, and returns the calls that they complete.
func (k *conn) count(in *wire.SessionResponse) ([]*Call, error) {
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.replaced() {
		return nil, errReplaced
	}
	if k.unconfirmed || k.rejected != nil {
		k.info = cmp.Or(in.Info, k.info)
		return nil, nil
	}
	if in.Info != nil {
		if err := c.onServerInfo(k, in.Info); err != nil {
			return nil, err
		}
	}
	if c.outdated {
		return nil, nil
	}
	if !c.settled {
		return nil, nil // no request has been sent yet
	}
	c.clock = c.now()
	ended := k.ended[:0]
	for i := range in.Blocks {
		b := &in.Blocks[i]
		c.learn(k, b.View)
		switch s := c.ownerOf(b); {
		case s == nil || b.N == 0 || k.digests[i].digest.IsZero():
		case s == c.at(b.Handle):
			ended = s.onBlock(k, b, k.digests[i], ended)
		default: // The session has just been closed.
			s.judgeBlock(k, &blockVote{digest: k.digests[i].digest, at: c.clock}, &c.dissent.last)
		}
	}
	for i := range in.Vouchers {
		ended = c.onVoucher(&in.Vouchers[i], ended)
	}
	for i := range in.Singles {
		x := &in.Singles[i]
		c.learn(k, x.View)
		if s := c.at(x.Handle); s != nil {
			ended = s.onSingle(k, x, ended)
		}
	}
	for i := range in.Refusals {
		x := &in.Refusals[i]
		if s := c.at(x.Handle); s != nil {
			ended = s.onRefusal(k, x, ended)
		}
	}
	for i := range in.Reads {
		ended = c.onRead(k, &in.Reads[i], ended)
	}
	k.ended = ended
	return ended, nil
}

// digest hashes the results of every block in a message, and stores the digests in k.digests.
func (k *conn) digest(in *wire.SessionResponse) {
	k.owners = k.owners[:0]
	k.digests = k.digests[:0]
	k.c.mu.Lock()
	cluster := k.limits.cluster
	for i := range in.Blocks {
		k.owners = append(k.owners, k.c.ownerOf(&in.Blocks[i]))
	}
	k.c.mu.Unlock()
	for i := range in.Blocks {
		b := &in.Blocks[i]
		d := blockDigest{digest: b.Digest}
		if s := k.owners[i]; s != nil && len(b.Results) > 0 {
			k.hasher.Reset(cluster)
			size := 0
			for j := range b.Results {
				k.hasher.Add(s.session, &b.Results[j])
				size += resultBytes + len(b.Results[j].Value)
			}
			d = blockDigest{digest: k.hasher.Sum(), size: size}
		}
		k.digests = append(k.digests, d)
	}
}

// resultBytes is the approximate memory overhead of a result, in bytes.
const resultBytes = 128
