package backend

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A ProgramFinder knows the programs that the administrators have deployed.
type ProgramFinder interface {
	// Program answers ClusterService.GetProgram. A nil digest selects the active program. The source is empty if the
	// replica lacks it.
	Program(ctx context.Context, digest *crypto.Digest) (*pbftv1.GetProgramResponse, error)
}
