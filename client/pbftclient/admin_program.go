package pbftclient

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Deployment is a request to replace the cluster's program (docs/programs.md). A program is named by the SHA-256 of
// its source, in hexadecimal.
type Deployment struct {
	SHA256   string
	Source   string // Source is the author's file. It is neither checked nor escaped.
	Language uint64 // Language is the app_version for which the source was written.
	Replaces string // Replaces names the program that must be active, and is empty for the cluster's first program.
}

// deploymentOf converts an operation, which may be nil, to the exported type.
func deploymentOf(op *request.Program) *Deployment {
	if op == nil {
		return nil
	}

	d := &Deployment{SHA256: op.Digest().Hex(), Source: op.Source, Language: op.Language}
	if !op.From.IsZero() {
		d.Replaces = op.From.Hex()
	}
	return d
}

// operation is the inverse of deploymentOf.
func (d *Deployment) operation() (op *request.Program, err error) {
	op = &request.Program{Source: d.Source, Language: d.Language}
	if d.Replaces != "" {
		op.From, err = parseProgramName(d.Replaces)
	}
	return op, err
}

// describe leaves out the source, which is too long for a list of changes.
func (d *Deployment) describe() []string {
	lines := []string{fmt.Sprintf("deploy the program %s (%d bytes, app_version %d)", d.SHA256, len(d.Source), d.Language)}
	if d.Replaces != "" {
		lines = append(lines, "replace the program "+d.Replaces+", and hand all its data to the new one")
	}
	return lines
}

func parseProgramName(name string) (crypto.Digest, error) {
	b, err := hex.DecodeString(name)
	if err != nil || len(b) != sha256.Size {
		return crypto.Digest{}, invalidf("the SHA-256 of a program has 64 hexadecimal digits, got %.80q", name)
	}
	return crypto.Digest(b), nil
}

// withPrograms calls f with the confirmed members, unless the cluster does not run programs.
func withPrograms[T any](
	ctx context.Context, cluster clusterAccess, f func(context.Context, *clusterview.View, *members) (T, error),
) (T, error) {
	return withView(ctx, cluster, func(ctx context.Context, v *clusterview.View) (none T, _ error) {
		m, err := confirmedMembers(ctx, v)
		if err != nil {
			return none, err
		}

		if c := m.Config; !rules.RunsPrograms(c.StateMachine, c.RulesVersion) {
			return none, &RejectedError{Reason: fmt.Sprintf("programs need the application %q and rules_version %d, but this "+
				"cluster runs %q under rules_version %d: create another cluster with \"pbftd init DIR --app program\"",
				rules.ProgramApp, rules.ProgramsSince, c.StateMachine, c.RulesVersion)}
		}
		return f(ctx, v, m)
	})
}

// planProgram chooses the language itself if that is nil.
func (adm *admin) planProgram(ctx context.Context, source string, language *uint64) (*Plan, error) {
	if err := request.CheckProgramSize(len(source)); err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}

	plan := func(ctx context.Context, view *clusterview.View, m *members) (*Plan, error) {
		history, err := adm.programsUpTo(ctx, math.MaxUint64)
		if err != nil {
			return nil, err
		}

		op := &request.Program{Source: source}
		op.Language = history.LanguageFor(op.Digest().Hex(), m.Config.AppVersion)
		if language != nil {
			op.Language = *language
		}
		if active := history.Active().Name; active != "" {
			if op.From, err = parseProgramName(active); err != nil {
				return nil, err
			}
		}

		deployment := deploymentOf(op)
		changes := append(deployment.describe(), deployment.warnings()...)
		p := &Plan{Changes: changes, Program: deployment, Replica: -1, op: op.AppendOp(nil)}
		p.tryUpgrade(ctx, view)
		if err := adm.refuseRepeatedUpgrade(ctx, p, &history); err != nil {
			return nil, err
		}
		return p, nil
	}
	return patiently(ctx, func() (*Plan, error) { return withPrograms(ctx, adm.cluster, plan) })
}

func (adm *admin) activeProgram(ctx context.Context) (string, error) {
	return withPrograms(ctx, adm.cluster, func(ctx context.Context, _ *clusterview.View, _ *members) (string, error) {
		return adm.lastActivated(ctx, math.MaxUint64)
	})
}

func (adm *admin) programAt(ctx context.Context, n uint64) (string, error) {
	return withPrograms(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View, _ *members) (string, error) {
		// The quorum that has executed the batch shares a correct voter with the one that confirms the end of the trail.
		// Without this check, a liar and the replicas that lag could hide an activation.
		if err := confirmExecuted(ctx, v, n); err != nil {
			return "", err
		}
		return adm.lastActivated(ctx, n)
	})
}

// confirmExecuted fails unless a quorum reports that it has executed batch n.
func confirmExecuted(ctx context.Context, view *clusterview.View, n uint64) error {
	for round := range listingRounds {
		var reached quorum.Set
		replies := newListing()
		for a := range clusterview.Poll(ctx, view, clusterview.GetStatus) {
			if a.Err != nil {
				if err := replies.fail(view.Voters(), a.Replica, a.Err); err != nil {
					return err
				}
			} else if a.Value.GetLastExecuted() >= n {
				reached = reached.With(a.Replica)
			}

			if view.Voters().Decide(reached) {
				return nil
			}
		}

		if err := sleep(ctx, changePause<<round); err != nil {
			return err
		}
	}
	return fmt.Errorf("batch %d %w by a quorum of the replicas", n, ErrNotExecuted)
}

func (adm *admin) programSource(ctx context.Context, name string) (string, error) {
	digest, err := parseProgramName(name)
	if err != nil {
		return "", err
	}

	if err := adm.cluster.awaitLimits(ctx); err != nil {
		return "", err
	}
	view, err := adm.cluster.votersView()
	if err != nil {
		return "", reasonOf(err)
	}

	ask := func(ctx context.Context, conn grpc.ClientConnInterface) (*pbftv1.GetProgramResponse, error) {
		in := &pbftv1.GetProgramRequest{Sha256: digest.Hex()}
		return pbftv1.NewClusterServiceClient(conn).GetProgram(ctx, in, grpc.MaxCallRecvMsgSize(2*request.MaxProgram))
	}

	// One replica's word is enough, because the source is checked against its name.
	replies := newListing()
	for a := range clusterview.Poll(ctx, view, ask) {
		if a.Err == nil && sha256.Sum256(a.Value.GetSource()) == digest {
			return string(a.Value.GetSource()), nil
		}
		if err := replies.fail(view.Voters(), a.Replica, cmp.Or(a.Err, errOtherSource)); err != nil {
			return "", err
		}
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}

	var reasons strings.Builder
	for _, f := range replies.failures {
		fmt.Fprintf(&reasons, "\nreplica %d: %v", f.Replica, f.Err)
	}
	return "", fmt.Errorf("no replica has sent the source of the program %s%s", digest.Hex(), &reasons)
}

var errOtherSource = errors.New("it sent the source of another program")
