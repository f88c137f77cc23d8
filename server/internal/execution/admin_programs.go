package execution

import (
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file deploys programs (docs/internals/programs.md#from-a-proposal-to-its-activation). The last approval makes a
// program wanted, and the application tries it at the start of the next batch. A batch is thus executed by exactly one
// program.

func (e *Engine) slots() deployment.Slots { return deployment.Slots{Store: e.store} }

// wantsProgram reports whether the next batch has to try a program.
func (e *Engine) wantsProgram() bool {
	if !e.cfg.Limits.Programs {
		return false
	}

	_, wanted := e.slots().Programs()
	return wanted.Exists()
}

// checkProgram returns the reason why a program cannot be deployed now, or nil.
func (e *Engine) checkProgram(p *request.Program) error {
	active, wanted := e.slots().Programs()
	switch {
	case !e.cfg.Limits.Programs:
		return rules.NoPrograms.Err()
	case wanted.Exists():
		// Nobody can know yet which program this one would replace.
		return rules.ProgramPending.Err()
	case p.From != active.Digest:
		return rules.ProgramReplaced.Err()
	case p.Language > e.cfg.AppVersion:
		return rules.LanguageTooNew.Err(p.Language, e.cfg.AppVersion)
	case p.Language == active.Language && p.Digest() == active.Digest:
		// A command that is repeated must not run the migration twice.
		return rules.ProgramActive.Err()
	}
	return e.checkKeepsSpaces(p)
}

// wantProgram leaves a program for the next batch to try. The caller must record the approval as the next act.
func (e *Engine) wantProgram(p *request.Program) (string, error) {
	if err := e.checkProgram(p); err != nil {
		return "", err
	}

	acts, _ := e.pair(trailKey)
	e.slots().Want(p.Source, p.Language, acts+1)
	return rules.ProgramApproved.With(acts + 1), nil
}

// programEffect describes p for the audit trail.
func programEffect(p *request.Program) []request.Difference {
	return []request.Difference{
		{Name: request.ChangeProgram, Before: programName(p.From), After: programName(p.Digest())},
		{Name: request.ChangeLanguage, After: strconv.FormatUint(p.Language, 10)},
		{Name: "bytes", After: strconv.Itoa(len(p.Source))},
	}
}

// programName returns a digest as the audit trail shows it, which is "" if there is no program.
func programName(digest crypto.Digest) string {
	if digest.IsZero() {
		return ""
	}
	return digest.Hex()
}

// Programs implements deployment.View.
func (s *appState) Programs() (active, wanted deployment.Program) { return s.engine.slots().Programs() }

// Source implements deployment.View.
func (s *appState) Source(digest crypto.Digest) string { return s.engine.slots().Source(digest) }

// Conclude implements deployment.State.
func (s *appState) Conclude(failure string) {
	e := s.engine
	old, wanted := s.Programs()
	if !s.applying || !wanted.Exists() {
		panic("execution: the application has concluded a deployment that is not under way (a bug: please report it)")
	}

	act := request.Act{Kind: request.ActActivation, Proposal: e.storedAct(wanted.Act).Proposal}
	before := programName(old.Digest)
	if failure == "" {
		s.archiveSource(old)
		e.slots().Activate(e.lastN)
		act.Changes = []request.Difference{
			{Name: request.ChangeOutcome, After: request.OutcomeActivated},
			{Name: request.ChangeProgram, Before: before, After: programName(wanted.Digest)},
		}
	} else {
		// The program chooses the text. Protobuf refuses invalid UTF-8, which would make the whole trail unreadable.
		failure = strings.ToValidUTF8(failure[:min(len(failure), rules.MaxFailure)], "?")

		e.slots().Discard()
		act.Changes = []request.Difference{
			{Name: request.ChangeOutcome, After: request.OutcomeFailed},
			{Name: request.ChangeProgram, Before: before, After: before},
			{Name: "proposed", After: programName(wanted.Digest)},
			{Name: request.ChangeError, After: failure},
		}
	}
	e.recordAct(act)

	e.watch.start() // The batch's first client must not pay for the migration.
}
