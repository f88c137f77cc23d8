package pbftclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Rights is the set of things that a client may do: any combination of [RightSubmit] and the other rights.
type Rights = request.Rights

// The rights that can be granted.
const (
	RightSubmit Rights = request.RightSubmit // RightSubmit allows a client to order operations.
	RightRead   Rights = request.RightRead   // RightRead allows it to read everything.
	RightAdmin  Rights = request.RightAdmin  // RightAdmin allows it to grant and revoke rights.
)

// These rights are the parts of [RightRead] that can be granted alone, if the cluster has rules_version 3. Where a
// method is said to need RightRead, the matching part is enough. [RightSubmit] also includes RightQuery.
const (
	RightQuery   Rights = request.RightQuery   // RightQuery allows a client to read from the application.
	RightEvents  Rights = request.RightEvents  // RightEvents allows it to follow the events.
	RightHistory Rights = request.RightHistory // RightHistory allows it to read all requests and their results.
	RightMetrics Rights = request.RightMetrics // RightMetrics allows it to read the status and the metrics.
	RightBackup  Rights = request.RightBackup  // RightBackup allows it to take backups of the state.
)

// A Grant gives the holder of a key rights under a name. It has these fields:
//
//	Name   string   // the client id; the grant also covers all ids of the form "Name/..."
//	Key    [32]byte // the Ed25519 public key
//	Rights Rights   // 0 revokes the name, and then Key and IDs are ignored
//	IDs    uint32   // the number of client ids, from 1 to 65536, including the name itself
type Grant = request.Grant

// A Change replaces the members of a cluster and the values that they agree on. [Client.PlanChange] creates
// one. It has these fields:
//
//	From     crypto.Digest // the digest of the settings that it replaces
//	Settings []byte        // the new settings, which config.ParseShared decodes
type Change = request.Change

func (adm *admin) planChange(ctx context.Context, edit func(next *config.Config) error) (Change, error) {
	found, err := adm.cluster.resolveAnew(ctx)
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}
	latest, err := found.Latest()
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}

	before := *latest.Config
	before.Admins = slices.Clone(before.Admins)
	if err := edit(latest.Config); err != nil {
		return Change{}, err
	}

	// A field that the edit has left alone cannot be told from one that it has set to the same value.
	if founding.SpreadsPower(&before, latest.Config) {
		return Change{}, invalidf("the change adds administrators, each of whom could change everything alone: raise " +
			"AdminQuorum too, or name admin_quorum=1 with SetValues and PlanEdit")
	}

	settings, err := membership.Settings(latest.Config)
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}
	return Change{From: latest.Digest, Settings: settings}, nil
}
