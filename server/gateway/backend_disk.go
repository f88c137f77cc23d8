package gateway

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// DiskService is the name under which gRPC's health service says whether a server refuses writes to save disk space.
const DiskService = "disk_space"

// LowDisk is the error of a server that could have requests ordered, but has to save disk space.
type LowDisk struct{ Reason string }

func (e LowDisk) Error() string { return e.Reason }

// ErrLowDisks is the error of a server that refuses writes because a disk is low, and too few running voters have
// enough free space to form a quorum.
var ErrLowDisks error = LowDisk{Reason: `the cluster refuses new writes, because too many replicas are low on disk ` +
	`space or down; "pbft status" shows which ones (see docs/disks.md#a-full-disk)`}

// IsLowDisk reports whether err is a [LowDisk].
func IsLowDisk(err error) bool {
	_, low := errors.AsType[LowDisk](err)
	return low
}

// RefusesGroup reports whether err, a backend's reason for not accepting requests, applies to g.
func RefusesGroup(err error, g *request.GroupView) bool {
	if err == nil {
		return false
	}

	var r request.Request
	for cursor := g.Cursor(); cursor.Next(&r); {
		if RefusesKind(err, r.Kind) {
			return true
		}
	}
	return g.Count == 0
}

// RefusesKind is like [RefusesGroup], for one request. Administration is exempt from low disks, because it may take a
// vote to stop whatever is filling them. A server that has room also orders reads, which is rarely necessary.
func RefusesKind(err error, kind request.Kind) bool {
	if !IsLowDisk(err) {
		return err != nil
	}

	exempt := kind == request.KindConfig || (kind == request.KindRead && errors.Is(err, ErrLowDisks))
	return !exempt
}
