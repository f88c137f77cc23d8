package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The last approval of a program does not say whether it works: the replicas try it in the next batch, and record the
// outcome in the audit trail. This file reads those activations.

// maxActivationPause is the longest pause between two searches for an activation.
const maxActivationPause = 2 * time.Second

// valueAfter returns what the named value was after the act, or "".
func (a *Act) valueAfter(name string) string {
	for _, c := range a.Changes {
		if c.Name == name {
			return c.After
		}
	}
	return ""
}

// activationOutcome reports whether an activation has succeeded, and describes it in one printable line.
func activationOutcome(act *Act) (text string, ok bool) {
	active := act.valueAfter(request.ChangeProgram)
	if act.valueAfter(request.ChangeOutcome) == request.OutcomeActivated {
		return fmt.Sprintf("the program %s became active in batch %d", active, act.Batch), true
	}

	consequence := "the old program stays, and its data is unchanged"
	if active == "" {
		consequence = "the cluster still has no program"
	}

	// The program chooses its error, so the quotes must keep that apart from the verdict.
	failure := act.valueAfter(request.ChangeError)
	text = fmt.Sprintf("the activation failed in batch %d, so %s: %q", act.Batch, consequence, failure)
	return text + `; to see the line, use "pbftd program run FILE --state BACKUP"`, false
}

// programsUpTo returns the programs that became active in batch n or earlier.
func (adm *admin) programsUpTo(ctx context.Context, n uint64) (history deployment.History, _ error) {
	for act, err := range adm.audit(ctx, 0) {
		if err != nil {
			return deployment.History{}, err
		}
		if act.Batch > n {
			continue
		}

		changes := make([]request.Difference, len(act.Changes))
		for i, change := range act.Changes {
			changes[i] = request.Difference(change)
		}
		history.Add(act.Kind, changes)
	}
	return history, nil
}

// lastActivated returns the name of the last program that became active in batch n or earlier, or "".
func (adm *admin) lastActivated(ctx context.Context, n uint64) (string, error) {
	history, err := adm.programsUpTo(ctx, n)
	return history.Active().Name, err
}

func (adm *admin) programLanguage(ctx context.Context, name string, n uint64) (language uint64, ok bool, _ error) {
	digest, err := parseProgramName(name)
	if err != nil {
		return 0, false, err
	}

	history, err := adm.programsUpTo(ctx, n)
	language, ok = history.LanguageOf(digest.Hex())
	return language, ok, err
}

// awaitActivation returns the outcome of the first activation after the given act. Unless proposal is empty, it skips
// the activations of other proposals. It outlasts outages.
func (adm *admin) awaitActivation(ctx context.Context, after uint64, proposal string) (Effect, error) {
	for pause := changePause; ; pause = min(2*pause, maxActivationPause) {
		for act, err := range adm.audit(ctx, after) {
			if errors.As(err, new(*RefusedError)) || errors.Is(err, ErrOutdatedConfig) {
				return Effect{}, unknownActivation(err)
			}
			if err != nil {
				break
			}

			after = act.Serial
			if act.Kind != request.ActActivation || (proposal != "" && act.Proposal != proposal) {
				continue
			}

			text, ok := activationOutcome(&act)
			if !ok {
				return Effect{}, &RejectedError{Reason: text}
			}
			return Effect{Message: text}, nil
		}

		if err := adm.cluster.pause(ctx, pause); err != nil {
			return Effect{}, markedError{error: unknownActivation(err), mark: err}
		}
	}
}

// unknownActivation does not wrap its cause, which may promise that nothing was sent or executed.
func unknownActivation(cause error) error {
	err := fmt.Errorf("the replicas have not confirmed whether the program became active (%s); "+
		"\"pbft audit\" shows the outcome", cause.Error())
	return markedError{error: err, mark: ErrOutcomeUnknown}
}
