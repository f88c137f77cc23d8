package membership

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// SeveralAdmins reports whether f+1 voters say that admin_quorum is above 1, now or in the next epoch.
func (r Resolution) SeveralAdmins() bool {
	voters := r.Cluster.Voters()
	return voters.Vouch(voters.Where(func(i int) bool {
		x := r.Responses[i]
		return max(x.GetPresent().GetAdminQuorum(), x.GetNext().GetAdminQuorum()) > 1
	}))
}

// Owners returns the organisations of the current epoch, as far as its proof or f+1 voters confirm them.
func (r Resolution) Owners() rules.Owners {
	if r.Cluster == nil {
		return nil
	}
	if r.Cluster.settings != nil {
		return rules.OwnersOf(r.Cluster.settings)
	}
	var reported quorum.Tally[string]
	for i, x := range r.Responses {
		if x != nil {
			reported.Add(i, rules.ValuesOf(SettingsOf(x.GetPresent()))[rules.OrganisationsName])
		}
	}
	if text, ok := reported.Agreed(r.Cluster.Voters()); ok {
		return rules.ParseOwners(text)
	}
	return nil
}

// InForce reports whether f+1 voters say that the current epoch has the settings with this digest.
func (r Resolution) InForce(settings crypto.Digest) bool {
	voters := r.Cluster.Voters()
	return voters.Vouch(voters.Where(func(i int) bool {
		return string(r.Responses[i].GetPresent().GetDigest()) == string(settings[:])
	}))
}

// A SettingsIndex maps the digest by which a change refers to settings to the encoded settings themselves.
type SettingsIndex map[crypto.Digest][]byte

// History returns the settings in the party's chain of proofs.
//
// The cluster's original addresses were never signed. They are taken from one replica's configuration file.
func (c *Cluster) History() SettingsIndex {
	return IndexSettings(c.anchor.Cluster, c.chain)
}

// IndexSettings returns the settings in a chain of proofs. The chain need not be verified, because settings can be
// found only under their own digest.
func IndexSettings(id crypto.ClusterID, chain epochproof.Chain) SettingsIndex {
	x := make(SettingsIndex)
	for _, m := range chain {
		if _, agreed, err := readSettings(m.File); err == nil {
			x[config.DigestOf(id, agreed)] = m.File
		}
		x.Add(id, m.Epoch.Settings)
	}
	return x
}

// Add adds the settings of a change that was made in the cluster with the given id.
func (x SettingsIndex) Add(id crypto.ClusterID, settings []byte) {
	if settings != nil {
		x[id.ValueDigest(settings)] = settings
	}
}
