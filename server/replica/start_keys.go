package replica

import (
	"crypto/ed25519"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/auth"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
)

// isRetired reports whether a key once belonged to a replica of the cluster, and no longer does.
func (r *Replica) isRetired(key ed25519.PrivateKey) bool {
	if key == nil {
		return false
	}
	_, retired := r.known.Cluster().FormerIndex(setup.PublicLine(key))
	return retired
}

// mayBeLaterKey reports whether a key that keyFor did not recognise could be this replica's key in an epoch that its
// data has not reached yet.
func (r *Replica) mayBeLaterKey(key ed25519.PrivateKey) bool { return key != nil && r.cfg.Signed() }

// chooseFirstKey reads the key with which the replica starts. A replica without data must have the key that the
// configuration file lists. For a replica with data, adoptEpoch checks the key later, against the data's epoch.
func (r *Replica) chooseFirstKey(hasData bool) (err error) {
	r.key, err = r.keyFor(r.cfg)
	if hasData && (r.key != nil || r.cfg != r.file) {
		return nil
	}
	return err
}

// newAuth returns the table of clients' access rights, or nil if clients have no keys.
func newAuth(c *config.Config) (*auth.Auth, error) {
	if !c.Signed() {
		return nil, nil
	}
	admins, err := setup.Admins(c)
	return auth.New(c.ClusterID, admins, execution.AdminIDs), err
}

// replaceGrants loads the access rights from the engine's state.
func (x *executor) replaceGrants() {
	if x.r.auth != nil {
		x.r.auth.SetAdministration(x.Engine.Administration())
		x.r.auth.Replace(x.Engine.LastExecuted(), x.Engine.Grants(), x.Engine.IDs())
	}
}
