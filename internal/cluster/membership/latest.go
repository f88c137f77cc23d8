package membership

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Latest is the last configuration that a cluster has ordered.
type Latest struct {
	Epoch       uint64
	BeginsAfter uint64 // BeginsAfter is the batch after which the epoch begins, or 0 for the first epoch.
	Pending     bool   // Pending is set if the epoch has not begun yet.
	Voters      []int
	Digest      crypto.Digest // Digest identifies the configuration in a change that replaces it.

	// Config holds only the shared values. None of it comes from the caller's file.
	Config *config.Config
}

// Latest returns the last ordered configuration on which f+1 voters agree. At least one of those voters is
// correct, provided that the resolution is confirmed.
func (r Resolution) Latest() (*Latest, error) {
	type statement struct {
		*claim
		from int
		x    *pbftv1.Configuration
	}

	c := r.Cluster
	var all []statement
	for _, i := range c.anchor.Voters {
		response := r.Responses[i]
		for _, x := range []*pbftv1.Configuration{response.GetPresent(), response.GetNext()} {
			cl, err := readClaim(response.GetClusterId(), x)
			if err == nil && cl.id == c.anchor.Cluster && cl.epoch >= c.Epoch() {
				all = append(all, statement{claim: cl, from: i, x: x})
			}
		}
	}

	slices.SortStableFunc(all, func(a, b statement) int { return cmp.Compare(b.epoch, a.epoch) })
	for _, s := range all {
		agreeing := make(map[int]*claim)
		var same quorum.Set
		for _, o := range all {
			if o.digest == s.digest && o.x.GetBeginsAfter() == s.x.GetBeginsAfter() {
				agreeing[o.from] = o.claim
				same = same.With(o.from)
			}
		}
		if !c.Voters().Vouch(same) || len(s.x.GetDigest()) != len(crypto.Digest{}) {
			continue
		}

		settings := s.settings
		if settings == nil {
			var err error
			settings, err = c.firstSettings(SettingsOf(s.x), agreeing)
			if err != nil {
				return nil, err
			}
		}

		cfg, err := config.ParseShared(s.id, settings)
		if err != nil {
			return nil, fmt.Errorf("this release does not understand the cluster's configuration, "+
				"and may need an upgrade: %w", err)
		}
		for i, n := range cfg.Nodes {
			if n.Key != "" && !slices.Contains(s.voters, i) {
				cfg.Joining = append(cfg.Joining, n.Key)
			}
		}

		return &Latest{
			Epoch:       s.epoch,
			BeginsAfter: s.x.GetBeginsAfter(),
			Pending:     s.epoch > c.Epoch(),
			Voters:      s.voters,
			Digest:      crypto.Digest(s.x.GetDigest()),
			Config:      cfg,
		}, nil
	}

	return nil, fmt.Errorf("%w: fewer than %d voters report the same configuration for epoch %d",
		ErrUnconfirmed, c.Voters().WeakQuorum(), c.Epoch())
}

// Settings validates and encodes the shared values of next for a change. If they need newer rules than
// next.RulesVersion, it raises that field to the oldest version that accepts them.
func Settings(next *config.Config) ([]byte, error) {
	if next.AppVersion > 0 || next.AdminQuorum > 1 { // Version 0 of the rules supports neither value.
		next.RulesVersion = max(next.RulesVersion, 1)
	}
	var first error
	for try := *next; ; try.RulesVersion++ {
		settings := config.EncodeValues(try.Shared())
		_, err := config.ParseShared(try.ClusterID, settings)
		if err == nil {
			next.RulesVersion = try.RulesVersion
			return settings, nil
		}
		first = cmp.Or(first, err)
		if try.RulesVersion >= rules.Latest {
			return nil, first
		}
	}
}

// firstSettings returns the settings of a cluster that has never been changed. Such a cluster has
// recorded no addresses, so they are chosen from those in the agreeing replicas' files.
func (c *Cluster) firstSettings(reported []byte, agreeing map[int]*claim) ([]byte, error) {
	replicas, values, err := readSettings(reported)
	if err != nil {
		return nil, err
	}
	for i, r := range replicas {
		if r == (Replica{}) {
			continue
		}
		r = c.commonAddress(i, agreeing)
		if r == (Replica{}) {
			return nil, fmt.Errorf("%w: the replicas' files disagree on the address of replica %d, "+
				"which does not answer; start it, or correct the files", ErrUnconfirmed, i)
		}
		host, port, _ := net.SplitHostPort(r.Addr) // ParseShared will refuse a malformed address.
		_, peerPort, _ := net.SplitHostPort(r.PeerAddr)
		name := "nodes[" + strconv.Itoa(i) + "]."
		values = append(values, config.Value{Name: name + "host", Value: host},
			config.Value{Name: name + "port", Value: port}, config.Value{Name: name + "peer_port", Value: peerPort})
	}
	return config.EncodeValues(values), nil
}

// commonAddress returns the entry for replica i that is most common among the agreeing replicas, provided that at least
// f+1 have it. The replica's own entry breaks a tie, and is also used if no entry is common enough. If there is no
// common entry and the replica is not one of them, the result is the zero Replica.
func (c *Cluster) commonAddress(i int, agreeing map[int]*claim) Replica {
	var entries quorum.Tally[Replica]
	own := agreeing[i]
	if own != nil { // The first statement wins a tie.
		entries.Add(i, own.replicas[i])
	}
	for k := range c.Voters().All() {
		if w := agreeing[k]; w != nil && k != i {
			entries.Add(k, w.replicas[i])
		}
	}
	best, ok := entries.Agreed(c.Voters())
	if !ok && own != nil {
		return own.replicas[i]
	}
	return best
}
