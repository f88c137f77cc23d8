package command

import (
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// setsQuorum reports whether a flag of a recovery names admin_quorum.
func setsQuorum(flag config.Value) bool {
	return flag.Name == "set" && strings.HasPrefix(flag.Value, rules.AdminQuorumName+"=")
}

// isQuorum reports whether a setting is admin_quorum.
func isQuorum(setting config.Value) bool { return setting.Name == rules.AdminQuorumName }

// chooseQuorum keeps the flags of a recovery from giving several administrators a quorum of 1, unless they name it.
func chooseQuorum(before, next *config.Config, named bool) error {
	if named {
		return nil
	}
	if err := founding.ChooseQuorum(before, next); err != nil {
		return cli.Misused(fmt.Errorf("--set: %w", err))
	}
	return nil
}
