package pbftclient

import (
	"github.com/pbft-go/pbft/internal/protocol/voucher"
	"github.com/pbft-go/pbft/wire"
)

// onVoucher counts a voucher as if its replica had sent the digest on a stream of its own.
func (c *Client) onVoucher(v *wire.Voucher, ended []*Call) []*Call {
	if v.Replica >= len(c.conns) || c.conns[v.Replica].voucherKey == (voucher.Key{}) || v.Digest.IsZero() {
		c.useAllStreams("a voucher is invalid")
		return ended
	}
	k := c.conns[v.Replica]
	if v.Epoch != c.epoch {
		c.useAllStreams("a replica is in another epoch")
	}
	switch s, r := c.at(v.Handle), c.reads[v.Read]; {
	case v.N > 0 && s == nil, v.N == 0 && r == nil: // the session or the read has already ended
	case v.N > 0 && v.MAC.Equal(k.voucherKey.Block(v.Epoch, v.N, s.id, s.session, v.Digest)):
		c.streams.served = true
		return s.onBlock(k, &wire.Block{N: v.N}, blockDigest{digest: v.Digest}, ended)
	case v.N == 0 && v.MAC.Equal(k.voucherKey.Read(v.Epoch, r.id, r.op, v.Digest)):
		c.streams.served = true
		return c.onRead(k, &wire.ReadAnswer{ID: r.id, Epoch: v.Epoch, Digest: v.Digest}, ended)
	default:
		c.useAllStreams("a voucher is wrong, or its replica has restarted")
	}
	return ended
}
