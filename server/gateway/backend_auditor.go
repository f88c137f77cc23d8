package gateway

import (
	"context"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// An Auditor is a backend that serves the audit trail.
type Auditor interface {
	// Acts returns a page of the acts that follow the given serial number, and the total number of acts.
	Acts(ctx context.Context, after uint64) (page []request.Act, total uint64, err error)
}
