package backend

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// LowDisk is the error of a replica that could order requests, but has to save its disk space.
type LowDisk struct{ Reason string }

func (e LowDisk) Error() string { return e.Reason }

// Refuses reports whether err, a backend's reason for not accepting requests, applies to g. Administration is exempt
// from a low disk, because it may take a vote to stop whatever is filling the disk.
func Refuses(err error, g *request.GroupView) bool {
	if _, low := errors.AsType[LowDisk](err); !low {
		return err != nil
	}

	var r request.Request
	for cursor := g.Cursor(); cursor.Next(&r); {
		if r.Kind != request.KindConfig {
			return true
		}
	}
	return g.Count == 0
}
