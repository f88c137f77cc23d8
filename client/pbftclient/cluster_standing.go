package pbftclient

import (
	"slices"

	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// A standing is what the client has learned about the position of its key in the cluster.
type standing struct {
	version  uint64 // version is the latest rules_version.
	unowned  bool   // unowned is set if that version is known to be 0, under which no id belongs to a single key.
	listed   bool   // listed is set if the key is listed under admins.
	several  bool   // several is set if admin_quorum is above 1.
	readOnly bool   // readOnly is set if the key was last found to lack RightSubmit.
}

func (c *Client) standing() standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirm.standing
}

// hasNoted reports whether the standing was read from this state of the cluster. Settings change only with the epoch.
func (c *Client) hasNoted(cluster *membership.Cluster) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirm.noted == cluster
}

// noteAdmins updates the client's standing. found must have been confirmed by a quorum.
func (c *Client) noteAdmins(found membership.Resolution) {
	if c.hasNoted(found.Cluster) {
		return
	}

	c.noteReadRules(found)
	if c.o.Signer == nil {
		return
	}
	latest, err := found.Latest()

	c.mu.Lock()
	defer c.mu.Unlock()
	own := &c.confirm.standing
	own.several = found.SeveralAdmins()
	if err == nil {
		c.confirm.noted = found.Cluster
		own.version = latest.Config.RulesVersion
		own.listed = slices.Contains(latest.Config.Admins, publicKey(c.o.Signer))
		own.unowned = own.version == 0
	}
}
