// Package membership answers one question for replicas, clients and commands: who is in the cluster now, what are its
// settings, and at which addresses can its replicas be reached? The program that asks is called the party.
//
// There are three sources, and each has one role. The configuration file says whom to trust at first, and how
// this party reaches them. A replica's data directory records the settings that the cluster began with, and
// holds the proofs of all changes since. The cluster itself has the last word on everything that its replicas
// share. A Cluster combines the three, so the file may be older or newer than the other two (epochs.md
// 12.2).
//
// The files are:
//
//   - cluster.go, routes.go: Cluster, and the addresses at which to reach its replicas.
//   - keeper.go: Keeper, which keeps a running replica's Cluster up to date.
//   - resolve.go, report.go, verdict.go: Resolver, which finds and confirms the current epoch for a client.
//   - sealed.go: how a Resolver finds the addresses, which a seal does not record.
//   - outdated.go: how a Resolver recognises a file from before a restore or a seal.
//   - stale.go: how a party recognises a file that still works, but should be replaced.
//   - latest.go, admins.go: what administrators need to know from a Resolution.
//   - settings.go, values.go: the encodings of an epoch's settings.
//   - dial.go, pool.go, handshake.go, hop_*.go: a client's connections, and their round trips.
//   - too_old.go: how those connections recognise a replica that is older than the previous release.
//   - decode.go: the limits on what a client decodes of a replica's response.
package membership

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Replica holds the addresses of one replica and the key that identifies it. The zero value stands for a
// replica that was removed.
type Replica struct {
	Addr     string // Addr is the address of its public port.
	PeerAddr string // PeerAddr is the address of its peer port. A client may not know it.
	Key      string // Key is its public key as written in the configuration, or empty in a cluster without keys.
}

// A Cluster is what one party knows about a cluster: the latest epoch that it trusts, the proofs that led
// there, and the addresses of the replicas. It is immutable, and therefore safe for concurrent use. Methods
// that learn something return a new Cluster, which may share memory with the old one.
//
// Keys and voters change only through a verified proof (Follow, Keeper), or when a quorum of the trusted voters
// reports the same configuration (Resolver). Addresses need no such protection, because every connection pins
// the replica's key.
type Cluster struct {
	file   []Replica // file holds the entries of the party's own configuration file.
	first  []Replica // first holds the replicas that the party trusted at first.
	anchor epochproof.Anchor
	chain  epochproof.Chain

	unnamed bool // unnamed is set while the party does not know the cluster's id.
	vouched bool // vouched is set if the anchor comes from a quorum's matching reports instead of a proof.

	// located is the latest epoch for which the party has addresses without a record, from its file or from the voters'.
	located uint64

	// settings are the encoded shared values of the current epoch. They are nil as long as
	// the party knows of no change.
	settings []byte
	current  []Replica // current holds the replicas of the current epoch, by index.

	// recorded holds, by index, every address and key that the cluster is known to have
	// recorded for a replica, oldest first.
	recorded [][]Replica

	// signed holds the recorded addresses that a quorum has signed.
	signed map[indexedAddr]bool
}

type indexedAddr struct {
	index          int
	addr, peerAddr string // peerAddr is empty in the entries for clients, which may not know it.
}

// FromFile returns the cluster as a configuration file describes it.
func FromFile(file *config.Config) (*Cluster, error) { return FromData(file, file, nil) }

// FromData returns the cluster as a replica knows it from its data directory. first is the configuration with which the
// directory was created, and chain holds the proofs of the changes since. The file only contributes addresses.
func FromData(file, first *config.Config, chain epochproof.Chain) (*Cluster, error) {
	own := replicasOf(file.Nodes)
	replicas := replicasOf(first.Nodes)
	for i := range replicas { // The cluster records no addresses before its first change.
		replicas[i].Addr = ""
		replicas[i].PeerAddr = ""
		if i < len(own) && !first.Nodes[i].Removed {
			replicas[i].Addr = own[i].Addr
			replicas[i].PeerAddr = own[i].PeerAddr
		}
	}
	c, err := FromReplicas(first.ClusterID, replicas)
	if err != nil {
		return nil, err
	}
	c.file = own
	c.anchor.Epoch = first.Epoch
	c.located = first.Epoch
	if len(chain) == 0 {
		return c, nil
	}
	anchor, err := c.anchor.Enter(chain.Latest())
	if err != nil {
		return nil, err
	}
	return c.with(anchor, chain), nil
}

// FromReplicas returns the cluster of a party that was given only addresses and keys.
func FromReplicas(id crypto.ClusterID, replicas []Replica) (*Cluster, error) {
	keys, err := publicKeys(id, replicas)
	if err != nil {
		return nil, err
	}
	anchor := epochproof.NewAnchor(&message.Params{Cluster: id, Keys: keys, Settle: settle(id)})
	return &Cluster{file: replicas, first: replicas, current: replicas, anchor: anchor}, nil
}

func replicasOf(nodes []config.Node) []Replica {
	replicas := make([]Replica, len(nodes))
	for i, n := range nodes {
		if !n.Removed {
			replicas[i] = Replica{Addr: n.Addr(), PeerAddr: n.PeerAddr(), Key: n.Key}
		}
	}
	return replicas
}

// publicKeys returns the keys of the replicas by index. Replicas without keys of their own sign
// with development keys, which anybody can derive.
func publicKeys(id crypto.ClusterID, replicas []Replica) ([]crypto.PublicKey, error) {
	keys := make([]crypto.PublicKey, len(replicas))
	for i, r := range replicas {
		var err error
		switch {
		case r == Replica{}:
		case r.Key == "":
			keys[i] = crypto.DevelopmentSigner(id, i).Public()
		default:
			keys[i], err = crypto.ParsePublicKey(r.Key)
			if err != nil {
				return nil, fmt.Errorf("the key of replica %d is %w", i, err)
			}
		}
	}
	return keys, nil
}

// Follow returns the cluster that results from applying as many of the proofs as can be verified. The proofs
// may come from anybody. If none of them is accepted, Follow returns c itself.
func (c *Cluster) Follow(proofs epochproof.Chain) *Cluster {
	return c.after(c.anchor.Follow(proofs))
}

// after returns the cluster that has accepted some proofs, which lead to the given anchor.
func (c *Cluster) after(anchor epochproof.Anchor, accepted epochproof.Chain) *Cluster {
	if len(accepted) == 0 {
		return c
	}
	chain := c.chain
	for _, m := range accepted {
		chain = chain.With(m)
	}
	return c.with(anchor, chain)
}

// with returns the cluster at the end of a verified chain.
func (c *Cluster) with(anchor epochproof.Anchor, chain epochproof.Chain) *Cluster {
	next := &Cluster{file: c.file, first: c.first, current: c.first, anchor: anchor, chain: chain}
	for _, m := range chain {
		if m.NeedsFile() {
			next.recordFirst(m.File, m.Epoch.Settings)
		} else if m.Before != nil {
			next.record(m.Before.Settings)
		}
		next.record(m.Epoch.Settings)

		// A proof lacks settings that an earlier one had only if a seal lies between them, which may have changed them.
		if m.Epoch.Settings == nil {
			next.settings = nil
		}
	}
	return next
}

// record makes signed settings the current ones, and remembers their addresses and keys.
func (c *Cluster) record(settings []byte) {
	if settings == nil {
		return
	}

	replicas, _, err := readSettings(settings)
	if err != nil {
		return // This cannot happen, because the settings were parsed when the proof was verified.
	}
	c.settings = settings
	c.current = replicas

	if c.signed == nil {
		c.signed = make(map[indexedAddr]bool)
	}
	for i, r := range replicas {
		c.remember(i, r)
		c.signed[indexedAddr{index: i, addr: r.Addr, peerAddr: r.PeerAddr}] = true
		c.signed[indexedAddr{index: i, addr: r.Addr, peerAddr: ""}] = true
	}
}

// recordFirst remembers the entries that the cluster's first change may have replaced. first and changed are
// the settings before and after that change.
//
// The addresses in first are not signed. They come from the file of the replica that made the proof, which may
// use private addresses, or from a faulty replica. They therefore count only for a replica whose key was
// replaced or removed, or if the change affected nothing but addresses.
func (c *Cluster) recordFirst(first, changed []byte) {
	before, agreedBefore, _ := readSettings(first) // Both were parsed when the proof was verified.
	after, agreedAfter, _ := readSettings(changed)
	onlyMoved := slices.Equal(agreedBefore, agreedAfter)
	for i, r := range before {
		if onlyMoved || i >= len(after) || r.Key != after[i].Key {
			c.remember(i, r)
		}
	}
}

// fork returns a copy of c that can record addresses without modifying c.
func (c *Cluster) fork() *Cluster {
	next := *c
	next.recorded = slices.Clone(c.recorded)
	for i := range next.recorded {
		next.recorded[i] = slices.Clip(next.recorded[i])
	}
	next.signed = maps.Clone(c.signed)
	return &next
}

func (c *Cluster) remember(i int, r Replica) {
	for len(c.recorded) <= i {
		c.recorded = append(c.recorded, nil)
	}
	if r != (Replica{}) && !slices.Contains(c.recorded[i], r) {
		c.recorded[i] = append(c.recorded[i], r)
	}
}

// Anchor returns the keys and voters of the current epoch.
func (c *Cluster) Anchor() epochproof.Anchor { return c.anchor }

// Epoch returns the number of the current epoch.
func (c *Cluster) Epoch() uint64 { return c.anchor.Epoch }

// Changed reports whether the party knows of a change to the cluster's first settings.
func (c *Cluster) Changed() bool { return c.settings != nil }

// F returns the number of faulty voters that the current epoch tolerates.
func (c *Cluster) F() int { return protocol.MaxFaulty(len(c.anchor.Voters)) }

// Chain returns the proofs that the party has accepted.
func (c *Cluster) Chain() epochproof.Chain { return c.chain }

// Replicas returns the current replicas by index, with the addresses that the cluster has
// recorded. The caller must not modify the result.
func (c *Cluster) Replicas() []Replica { return c.current }

// Config returns a configuration that combines the local settings of a file with the shared values of the
// current epoch. Its addresses are those that the cluster has recorded; Routes says which ones to dial.
func (c *Cluster) Config(file *config.Config) (*config.Config, error) {
	if c.settings == nil {
		return file, nil
	}
	return file.WithShared(c.settings)
}

// Knows reports whether a key belongs to a replica of the cluster, or once did.
func (c *Cluster) Knows(key string) bool {
	_, retired := c.FormerIndex(key)
	return retired || slices.ContainsFunc(c.current, func(r Replica) bool { return r.Key == key })
}

// FormerIndex returns the index that a retired key belonged to. It reports false for a key that
// a replica has now, or that no replica is known to have had.
func (c *Cluster) FormerIndex(key string) (index int, ok bool) {
	has := func(r Replica) bool { return r.Key == key }
	if key == "" || slices.ContainsFunc(c.current, has) {
		return 0, false
	}
	for i, history := range c.recorded {
		if slices.ContainsFunc(history, has) {
			return i, true
		}
	}
	index = slices.IndexFunc(c.first, has)
	return index, index >= 0
}
