package pbftclient

import (
	"cmp"

	"github.com/pbft-go/pbft/wire"
)

// receive handles a message from the replica. An error ends the stream.
func (k *conn) receive(in *wire.SessionResponse) error {
	// Hashing is most of the work, so it happens outside the mutex.
	k.digest(in)
	ended, err := k.count(in)

	// The slice is reused for the next message, and must not keep the calls in memory until then.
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

	// A stream that has not been admitted may come from a retired key, so its replies do not count. Only its latest
	// description is kept, for admitStreams, and vouchers may answer a roll call.
	if k.unconfirmed || k.rejected != nil {
		k.info = cmp.Or(in.Info, k.info)
		c.noticeEpoch()
		if k.isSuccessor() {
			c.advanceMove(in.Vouchers)
		}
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

	if k.isSuccessor() {
		c.advanceMove(in.Vouchers)
	}

	c.clock = c.now()
	ended := k.ended[:0]
	for i := range in.Blocks {
		block := &in.Blocks[i]
		c.learn(k, block.View)
		switch s := c.ownerOf(block); {
		case s == nil || block.N == 0 || k.digests[i].digest.IsZero():
			// The block belongs to no known session, or is malformed.
		case s == c.at(block.Handle):
			ended = s.onBlock(k, block, k.digests[i], ended)
		default:
			// The session has just been closed. Nobody needs the results, but they can still expose a liar.
			s.judgeBlock(k, &blockVote{digest: k.digests[i].digest, at: c.clock}, &c.dissent.last)
		}
	}

	for i := range in.Vouchers {
		ended = c.onVoucher(&in.Vouchers[i], ended)
	}

	for i := range in.Singles {
		single := &in.Singles[i]
		c.learn(k, single.View)
		if s := c.at(single.Handle); s != nil {
			ended = s.onSingle(k, single, ended)
		}
	}

	for i := range in.Refusals {
		refusal := &in.Refusals[i]
		if s := c.at(refusal.Handle); s != nil {
			ended = s.onRefusal(k, refusal, ended)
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

	// A digest covers the cluster id and the session number, and looking those up needs the mutex. The replica's limits
	// supply the id only until the client has settled, because they are zero in a later epoch of another size.
	k.c.mu.Lock()
	cluster := cmp.Or(k.c.cluster, k.limits.cluster)
	for i := range in.Blocks {
		k.owners = append(k.owners, k.c.ownerOf(&in.Blocks[i]))
	}
	k.c.mu.Unlock()

	// The replica's own digest is used only for a block without results. Otherwise a faulty replica could attach false
	// results to the digest that the correct ones have sent.
	for i := range in.Blocks {
		block := &in.Blocks[i]
		var d blockDigest
		switch s := k.owners[i]; {
		case s == nil:
			// The zero digest makes count ignore the block, even if its session has been opened by then.
		case len(block.Results) == 0:
			d.digest = block.Digest
		default:
			k.hasher.Reset(cluster)
			size := 0
			for j := range block.Results {
				k.hasher.Add(s.session, &block.Results[j])
				size += resultBytes + len(block.Results[j].Value)
			}
			d = blockDigest{digest: k.hasher.Sum(), size: size}
		}
		k.digests = append(k.digests, d)
	}
}

// resultBytes is the approximate memory overhead of a result, in bytes.
const resultBytes = 128
