package replica

import (
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A replica never works under versions that its program does not support. The engine refuses to open
// such a state, and adoptEpoch refuses such an epoch, whether the replica has reached it by itself or has
// learned of it from a peer. The replica does vote for the checkpoint that ends the epoch before, because
// that state was computed under the old versions.

// maxAppVersion returns the newest version of the application that this replica supports. The
// built-in applications have only version 0.
func (r *Replica) maxAppVersion() uint64 { return statemachine.MaxVersion(r.o.StateMachine) }

// checkSupport returns an error unless this replica supports the versions of a configuration.
func (r *Replica) checkSupport(c *config.Config) error {
	return rules.Versions{Rules: c.RulesVersion, App: c.AppVersion}.Check(r.maxAppVersion())
}

// limitFileVersions lowers the versions in the file of a replica that joins a running cluster to those
// that it supports. Such a replica executes nothing before it has a certified state, which then says
// what the versions are.
func (r *Replica) limitFileVersions() {
	if r.file.ClusterState != config.Existing || !r.file.Signed() || r.checkSupport(r.file) == nil {
		return
	}
	c := *r.file
	c.RulesVersion, c.AppVersion = min(c.RulesVersion, rules.Latest), min(c.AppVersion, r.maxAppVersion())
	r.log.Warn("the configuration file names a version that this program does not support; the replica halts if the cluster uses it",
		"rules_version", r.file.RulesVersion, "max_rules_version", rules.Latest, "app_version", r.file.AppVersion, "max_app_version", r.maxAppVersion())
	r.cfg, r.file = &c, &c
}

// checkSealedVersions refuses to seal the state of an engine under a configuration with lower versions.
// The likely cause is a file that is older than the data, and the state may already depend on them.
func checkSealedVersions(e *execution.Engine, next *config.Config) error {
	const format = "the data has %[1]s %[2]d, but the new configuration has %[3]d, and a version cannot be lowered: write \"%[1]s: %[2]d\" there"
	switch rulesVersion, appVersion := e.Versions(); {
	case next.AppVersion < appVersion:
		return fmt.Errorf(format, rules.AppVersionName, appVersion, next.AppVersion)
	case next.RulesVersion < rulesVersion:
		return fmt.Errorf(format, rules.RulesVersionName, rulesVersion, next.RulesVersion)
	}
	return nil
}

// MaxVersion lets the tools that need no results read the data of any version of an application.
func (noApplication) MaxVersion() uint64 { return rules.MaxVersion }
