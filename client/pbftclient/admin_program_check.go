package pbftclient

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/program"
)

// This file compiles proposed programs, because their authors may not have. The replicas must never be asked to try a
// source that only some releases of the parser accept, and no approver may be misled about what would run.

// warnings returns what an approver must know about the source.
func (d *Deployment) warnings() (lines []string) {
	if err := program.Check(d.Source, d.Language); err != nil { // The error may contain words that the author has chosen.
		return []string{fmt.Sprintf("warning: the program is not valid: %.200q", err.Error())}
	}

	for _, problem := range script.Ambiguities(d.Source) {
		lines = append(lines, fmt.Sprintf("warning: line %d: %s", problem.Line, problem.Message))
	}
	return lines
}

// checkApproval returns a *RejectedError if the program must not be approved. With force, it accepts ambiguous
// indentation in a language that does.
func (d *Deployment) checkApproval(force bool) error {
	if err := program.Check(d.Source, d.Language); err != nil {
		return &RejectedError{Reason: fmt.Sprintf("nothing was approved, because the program is not valid:\n%v", err)}
	}

	if ambiguities := script.Ambiguities(d.Source); len(ambiguities) > 0 && !force {
		return &RejectedError{Reason: fmt.Sprintf("nothing was approved, because the program may not do what it seems to; "+
			"have its author correct it, or approve it with --force:\n%v", ambiguities)}
	}
	return nil
}
