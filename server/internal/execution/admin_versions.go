package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The agreed versions are part of an epoch's settings, so they change at an epoch boundary and are included in
// every saved or fetched state (docs/upgrade.md).

func versionsOf(p *message.Params) rules.Versions {
	return rules.Versions{Rules: p.RulesVersion, App: p.AppVersion}
}

// Versions returns the agreed versions of the rules and of the application for the next batch.
func (e *Engine) Versions() (rulesVersion, appVersion uint64) {
	return e.cfg.RulesVersion, e.cfg.AppVersion
}

// CheckVersions returns an error if this program does not support the versions of the next
// batch. The caller must not pass that batch to Execute.
func (e *Engine) CheckVersions() error {
	return versionsOf(&e.cfg.Params).Check(statemachine.MaxVersion(e.sm))
}
