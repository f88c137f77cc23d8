package command

import (
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// setAgreed applies a recovery's --set. A store that becomes a program's cluster also gets the settings that programs
// need.
func setAgreed(c *config.Config, name, value string) error {
	if name == "state_machine" && offline.Converts(c.StateMachine, strings.TrimSpace(value)) {
		c.MaxBatch = min(c.MaxBatch, rules.MaxProgramBatch)
		c.OwnSpaces = 0
		if c.AppVersion == 0 {
			c.AppVersion = apps.MaxVersion(nil, rules.ProgramApp)
		}
	}
	return c.SetAgreed(name, value)
}
