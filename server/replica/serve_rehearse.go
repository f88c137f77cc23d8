package replica

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/gateway"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Rehearse returns what the administrative operation op, signed by signer, would do if it were executed now.
func (b served) Rehearse(ctx context.Context, op *request.ConfigOp, signer request.Key) (execution.Rehearsal, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) execution.Rehearsal {
		return e.Rehearse(op, signer, time.Now().UnixMicro())
	})
}

var _ gateway.UpgradeTrier = served{}

// TryUpgrade implements gateway.UpgradeTrier.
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
