package rules

import "fmt"

// This file holds the rules for programs, which are all that version 5 adds. Its numbers and texts must never change.

const (
	// ProgramsSince is the first version of the rules in which the administrators can deploy programs.
	ProgramsSince = 5
	// ProgramApp is the value of state_machine that selects the application that runs them.
	ProgramApp = "program"
	// MaxProgramBatch is the largest max_batch for that application. Every operation gets its full fuel, so this is what
	// bounds the work of a batch, even one from a faulty primary.
	MaxProgramBatch = 256
	// MaxFailure is the number of bytes that the audit trail keeps of the reason why an activation has failed.
	MaxFailure = kib
	// ReplacedTopic is the topic of the event that carries the source of a program that has just been replaced.
	ReplacedTopic = "program/replaced"
)

// The results of operations that concern programs.
const (
	ProgramApproved Text = "program approved in act %d"

	NoPrograms Text = "this cluster does not run programs: they need a cluster that was created with " +
		"state_machine program and rules_version 5 or later (see docs/programs.md)"
	ProgramPending  Text = "another program has just been approved: review that one and try again"
	ProgramReplaced Text = "the active program is not the one that this request would replace: review it and try again"
	ProgramActive   Text = "this program is already active"
	LanguageTooNew  Text = "the program needs app_version %d, but the cluster has %d: " +
		"raise it as docs/upgrade.md describes"
	NotConcluded Text = "the application does not run programs"

	programsNeedRules      Text = "state_machine program needs rules_version 5 or later, got %d"
	programsNeedSignatures Text = "state_machine program needs client_auth signature, " +
		"because administrators deploy programs"
	programsNeedBatch Text = "state_machine program needs a max_batch of %d, which limits the work in a batch, got %d"
)

// RunsPrograms reports whether a cluster with the given settings runs programs. Under older rules, an application that
// is called "program" is the user's own.
func RunsPrograms(stateMachine string, version uint64) bool {
	return stateMachine == ProgramApp && version >= ProgramsSince
}

// CheckProgramSettings returns an error unless a cluster with the given settings can run programs.
func CheckProgramSettings(version uint64, signed bool, maxBatch int) error {
	switch {
	case version < ProgramsSince:
		return programsNeedRules.Err(version)
	case !signed:
		return programsNeedSignatures.Err()
	case maxBatch > MaxProgramBatch:
		return programsNeedBatch.Err(MaxProgramBatch, maxBatch)
	}
	return nil
}

// ApprovedIn reports whether result says that a program has been approved. If so, it returns the serial number of that
// act. The next activation in the audit trail holds the outcome.
func ApprovedIn(result string) (serial uint64, ok bool) {
	_, err := fmt.Sscanf(result, string(ProgramApproved), &serial)
	return serial, err == nil
}
