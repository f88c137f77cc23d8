package pbft

import (
	"math"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/message"
)

// A backupRoom is how much more a state may hold. The pieces of a backup are proved only once all of
// them have arrived, so until then a faulty replica could fill the disk with them.
type backupRoom struct{ bytes, clients int }

// roomOf returns the limits in a verified header.
func roomOf(h *backup.Header) *backupRoom {
	limits, err := config.ParseShared(h.Cluster, config.EncodeValues(h.Agreed))
	if err != nil { // The header is of a release with other settings.
		return &backupRoom{math.MaxInt, math.MaxInt}
	}
	return &backupRoom{limits.MaxStateBytes, limits.MaxClients}
}

// take counts a piece, and reports whether it fits.
func (r *backupRoom) take(kind message.Component, size int) bool {
	switch kind {
	case message.Application:
		r.bytes -= size
	case message.Clients:
		r.clients--
	}
	return r.bytes >= 0 && r.clients >= 0
}
