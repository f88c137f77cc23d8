package execution

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A Trier is a deployment.Runner that can tell whether a program would become active.
type Trier interface {
	// TryUpgrade does to st what the batch would do if the program were wanted, and returns the reason why it would not
	// become active, or "". The caller must undo the changes.
	TryUpgrade(b *statemachine.Batch, st statemachine.State, source string, language uint64) (failure string)
}

var errOnlyTried = errors.New("the upgrade has only been tried")

// TryUpgrade returns the reason why a program would not become active if the next batch had the time nowUS, or "".
//
// The upgrade runs on the state itself, because a copy would take as long as the state is large. Its changes are undone
// in the same way as those of a call that fails, and its events are dropped.
func (e *Engine) TryUpgrade(app Trier, p *request.Program, nowUS int64) (failure string) {
	defer func() {
		// A single administrator chooses this source, so a bug in the compiler must not stop the replicas.
		if bug := recover(); bug != nil {
			failure = fmt.Sprintf("the replica has failed to run it (a bug: please report it): %v", bug)
		}

		// The program chooses the text, and protobuf refuses invalid UTF-8.
		failure = strings.ToValidUTF8(failure[:min(len(failure), rules.MaxFailure)], "?")
	}()

	batch := &statemachine.Batch{
		N: e.lastN + 1, TimeUS: max(nowUS+e.leadUS(), e.lastTimeUS), Seed: p.Digest(), Version: e.cfg.AppVersion,
	}
	st := e.appState()
	st.applying = true

	_ = st.Atomically(func() error {
		failure = app.TryUpgrade(batch, st, p.Source, p.Language)
		return errOnlyTried
	})
	return failure
}
