package pbftbackup

import (
	"math"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/backup"
)

// A room limits the number of bytes and clients that the rest of a backup may contain. The pieces of a backup can be
// verified only once all of them have arrived, so without a limit a faulty replica could fill the disk.
type room struct{ bytes, clients int }

// roomOf returns the limits in a verified header.
func roomOf(h *backup.Header) *room {
	limits, err := config.ParseShared(h.Cluster, config.EncodeValues(h.Agreed))
	if err != nil { // The header comes from a release with different settings.
		return &room{bytes: math.MaxInt, clients: math.MaxInt}
	}
	return &room{bytes: limits.MaxStateBytes, clients: limits.MaxClients}
}

// take counts a piece, and reports whether it fits.
func (r *room) take(kind message.Component, size int) bool {
	switch kind {
	case message.Application:
		r.bytes -= size
	case message.Clients:
		r.clients--
	}
	return r.bytes >= 0 && r.clients >= 0
}
