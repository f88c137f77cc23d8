package gateway

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A ProgramFinder knows the programs that the administrators have deployed.
type ProgramFinder interface {
	// Program answers ClusterService.GetProgram. A nil digest selects the active program. The source is empty if the
	// replica lacks it.
	Program(ctx context.Context, digest *crypto.Digest) (*pbftv1.GetProgramResponse, error)
}

// An UpgradeTrier is a replica that can try the upgrade of a program without changing anything.
type UpgradeTrier interface {
	// TryUpgrade returns the reason why the program would not become active now, or "". It reports false if the
	// application cannot tell.
	TryUpgrade(ctx context.Context, p *request.Program) (failure string, tried bool, err error)
}
