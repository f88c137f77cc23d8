package gateway

import (
	"context"
	"encoding/hex"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// GetProgram returns the source of the active program, or of the one with a given SHA-256.
func (a api) GetProgram(ctx context.Context, in *pbftv1.GetProgramRequest) (*pbftv1.GetProgramResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	if !a.runsPrograms() {
		return nil, status.Error(codes.FailedPrecondition, rules.NoPrograms.With())
	}

	var digest *crypto.Digest
	if text := in.GetSha256(); text != "" {
		b, err := hex.DecodeString(text)
		if err != nil || len(b) != len(digest) {
			return nil, status.Errorf(codes.InvalidArgument, "sha256 must have 64 hexadecimal digits, got %.80q", text)
		}
		digest = (*crypto.Digest)(b)
	}

	a.refresh(ctx)
	out, err := answer(ctx, func(ctx context.Context) (*pbftv1.GetProgramResponse, error) {
		return a.backend.Program(ctx, digest)
	})
	if err != nil {
		return nil, err
	}

	if digest != nil && len(out.GetSource()) == 0 {
		return nil, status.Errorf(codes.NotFound, "this replica has no program with the SHA-256 %s: if it was replaced "+
			"before this replica's history begins, ask one that keeps more (docs/disks.md)", digest.Hex())
	}
	return out, nil
}

func (s *Server) runsPrograms() bool {
	c := s.config()
	return rules.RunsPrograms(c.StateMachine, c.RulesVersion)
}

func (adapter) Program(context.Context, *crypto.Digest) (*pbftv1.GetProgramResponse, error) {
	return nil, errNoReplica
}
