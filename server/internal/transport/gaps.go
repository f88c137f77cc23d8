package transport

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// Each replica tells its peers which links it lacks, so that an operator with one replica's key can see whether the
// others would manage without it. Only the status shows these claims, and the protocol never relies on them.
//
// A claim is not queued like a message. The sender of each link sends the latest one before its next frame, so that one
// is never dropped, and a peer whose link keeps changing cannot fill any queue.

// noteLink records that the link to a peer has come up or gone down, and wakes the senders of all links.
func (t *Transport) noteLink(p *peer, up bool) {
	if bit := uint64(1) << p.index; up {
		t.unlinked.And(^bit)
	} else {
		t.unlinked.Or(bit)
	}

	for _, other := range t.peers {
		if other == nil {
			continue
		}
		if l := other.link.Load(); l != nil {
			l.connect.bell.Ring()
		}
	}
}

// tellUnlinked sends a frame with the missing links, unless the peer knows them already. Only the sender of the Connect
// stream calls it.
func (l *link) tellUnlinked(s stream) error {
	unlinked := l.p.t.unlinked.Load()
	if unlinked == l.told {
		return nil
	}
	l.told = unlinked

	// protobuf.AppendFixed64 would leave out a zero.
	field := binary.LittleEndian.AppendUint64([]byte{fieldFrameUnlinked<<3 | protobuf.Fixed64}, unlinked)
	return s.SendMsg(&wire.Segments{Parts: encodeFrame(l.epoch.verifier.Epoch, field, nil)})
}
