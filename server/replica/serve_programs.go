package replica

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// connectRunner connects an application that runs programs to the log and the metrics. It refuses settings under which
// no program could be deployed.
func (r *Replica) connectRunner(sm statemachine.StateMachine) error {
	runner, ok := sm.(deployment.Runner)
	if !ok {
		return nil
	}

	runner.SetLogger(r.log)
	r.runner = runner
	return rules.CheckProgramSettings(r.cfg.RulesVersion, r.cfg.Signed(), r.cfg.MaxBatch)
}

// Program implements gateway.Member.
func (b served) Program(ctx context.Context, digest *crypto.Digest) (*pbftv1.GetProgramResponse, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) *pbftv1.GetProgramResponse {
		selected := e.Program().Digest
		if digest != nil {
			selected = *digest
		}
		return &pbftv1.GetProgramResponse{Active: programOf(e), Source: []byte(e.ProgramSource(selected))}
	})
}

// programOf describes the active program, or returns nil if there is none.
func programOf(e *execution.Engine) *pbftv1.ProgramInfo {
	p := e.Program()
	if !p.Exists() {
		return nil
	}
	return &pbftv1.ProgramInfo{Sha256: p.Digest.Hex(), Language: p.Language, SinceBatch: p.Since, Act: p.Act}
}

func (r *Replica) collectPrograms(to scrape) {
	var usage deployment.Usage
	if r.runner != nil {
		usage = r.runner.Usage()
	}

	counter(to, "pbft_program_calls_total", "Operations, reads, timers and migrations that programs ran.", usage.Calls)
	counter(to, "pbft_program_faults_total", "Calls of programs that failed and were undone.", usage.Faults)
	counter(to, "pbft_program_fuel_total", "Units of fuel that programs used.", usage.Fuel)
}

// Rehearse returns what the administrative operation op, signed by signer, would do if it were executed now.
func (b served) Rehearse(ctx context.Context, op *request.ConfigOp, signer request.Key) (execution.Rehearsal, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) execution.Rehearsal {
		return e.Rehearse(op, signer, time.Now().UnixMicro())
	})
}

// TryUpgrade implements gateway.Member.
func (b served) TryUpgrade(ctx context.Context, p *request.Program) (failure string, tried bool, err error) {
	app, ok := b.runner.(execution.Trier)
	if !ok {
		return "", false, nil
	}

	failure, err = inspectExecutor(inBulk(ctx), b.exec, func(e *execution.Engine) string {
		return e.TryUpgrade(app, p, time.Now().UnixMicro())
	})
	return failure, true, err
}
