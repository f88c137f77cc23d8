package execution

import (
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/program"
)

// Only the application can enforce a space. This file refuses to promise a protection that it evidently would not give.
// What a user's own application does cannot be seen from here, so it has the benefit of the doubt.

// checkEnforcement returns an error if the application would ignore a space.
func (e *Engine) checkEnforcement() error {
	if e.cfg.RulesVersion < rules.OwnSpacesSince {
		return nil
	}

	// A user's application may have kept the default name, so the setting state_machine does not tell.
	if host, ok := e.sm.(interface{ RunsLog() bool }); ok && host.RunsLog() {
		return rules.LogIgnoresSpaces.Err()
	}
	if !e.cfg.Limits.Programs {
		return nil
	}

	// Nobody knows yet whether a wanted program will replace the active one, so both must do.
	active, wanted := e.slots().Programs()
	if !e.enforcesSpaces(active) || (wanted.Exists() && !e.enforcesSpaces(wanted)) {
		return rules.ProgramIgnoresSpaces.Err()
	}
	return nil
}

// checkKeepsSpaces refuses a program that would end the enforcement of the spaces. If the active one ignores them too,
// nothing is lost, and an urgent repair must not have to wait for their removal.
func (e *Engine) checkKeepsSpaces(p *request.Program) error {
	if e.cfg.RulesVersion < rules.OwnSpacesSince || len(e.spaces()) == 0 {
		return nil
	}

	if active, _ := e.slots().Programs(); e.enforcesSpaces(active) && !program.ChecksSpaces(p.Source) {
		return rules.ProgramDropsSpaces.Err()
	}
	return nil
}

func (e *Engine) enforcesSpaces(p deployment.Program) bool {
	return p.Exists() && program.ChecksSpaces(e.slots().Source(p.Digest))
}
