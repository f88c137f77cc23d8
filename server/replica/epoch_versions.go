package replica

import (
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
)

// A replica never runs under versions that its server does not support. The engine refuses to open such a state, and
// adoptEpoch refuses such an epoch, whether the replica reached it by itself or learned of it from a peer. The replica
// does vote for the checkpoint that ends the preceding epoch, because that state was computed under the old versions.

// maxAppVersion returns the newest version of the application that this replica supports.
func (r *Replica) maxAppVersion() uint64 {
	return apps.MaxVersion(r.o.StateMachine, r.o.Config.StateMachine)
}

// checkSupport returns an error unless this replica supports the versions of a configuration.
func (r *Replica) checkSupport(c *config.Config) error {
	return rules.Versions{Rules: c.RulesVersion, App: c.AppVersion}.Check(r.maxAppVersion())
}

// limitFileVersions caps the versions in the configuration file at those that this server supports, if the replica may
// not found its cluster. Such a replica executes nothing until it has a state of its own or a certified one, and that
// state then determines the versions.
func (r *Replica) limitFileVersions() {
	if r.mayFound() || !r.file.Signed() || r.checkSupport(r.file) == nil {
		return
	}

	c := *r.file
	c.RulesVersion = min(c.RulesVersion, rules.Latest)
	c.AppVersion = min(c.AppVersion, r.maxAppVersion())
	r.log.Warn("the configuration file names a version that this server does not support; "+
		"the replica halts if the cluster uses it",
		"rules_version", r.file.RulesVersion, "max_rules_version", rules.Latest,
		"app_version", r.file.AppVersion, "max_app_version", r.maxAppVersion())

	r.cfg = &c
	r.file = &c
}
