package config

import "github.com/pbft-go/pbft/internal/protocol/rules"

// checkPrograms applies the requirements of the application that runs programs. It also gives max_batch the only value
// that suits that application, if the file has none.
func (p *parser) checkPrograms() {
	c := p.config
	if !rules.RunsPrograms(c.StateMachine, c.RulesVersion) {
		return
	}

	if !c.Signed() {
		p.rejectKey("client_auth", must("be %s while state_machine is %s", Signature, rules.ProgramApp).
			withAdvice("only administrators can deploy a program"))
	}

	if p.lines["max_batch"] == 0 {
		c.MaxBatch = rules.MaxProgramBatch
	}
	if c.MaxBatch > rules.MaxProgramBatch {
		p.rejectKey("max_batch", must("be %d while state_machine is %s", rules.MaxProgramBatch, rules.ProgramApp).
			withAdvice("it limits the work that a program can do in one batch"))
	}
}
