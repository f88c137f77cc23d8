package replica

import (
	"fmt"
	"strconv"
	"sync"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// In the first file of a cluster without keys, the version of the rules is only the one that a new cluster begins with,
// and it is the newest if the file names none. It can rise without any edit, with each release. A replica therefore
// keeps an older version if its data began with one or, if it has no data, if its peers' data did.

// keepsOlderRules reports whether the rules of an existing cluster take precedence over newer ones in a configuration.
func keepsOlderRules(c *config.Config) bool { return !c.Keyed() && c.Epoch == 0 }

// withRules returns a copy of a configuration that names the given version of the rules, or the lowest one above it
// that its other values allow.
func withRules(c *config.Config, version uint64) *config.Config {
	next := *c
	next.RulesVersion = 0
	_ = next.SetAgreed(rules.RulesVersionName, strconv.FormatUint(version, 10)) // Any version is at least 0.
	return &next
}

// assumeNewestRules gives the newest rules to the first file of a cluster without keys, if it names none.
func (r *Replica) assumeNewestRules() {
	if !keepsOlderRules(r.file) || !r.file.Omits(rules.RulesVersionName) {
		return
	}

	newest := uint64(rules.Latest)
	if rules.RunsPrograms(r.file.StateMachine, newest) {
		newest = rules.ProgramsSince - 1 // Programs need keys, so this is somebody's own application of the same name.
	}
	r.file = withRules(r.file, newest)
	r.cfg = r.file
}

// fileWithRulesOfData returns the configuration file, but with the data's version of the rules if that takes
// precedence.
func (r *Replica) fileWithRulesOfData() *config.Config {
	if !keepsOlderRules(r.file) || r.cfg.RulesVersion >= r.file.RulesVersion {
		return r.file
	}

	r.log.Info("the data keeps the version of the rules that it began with; docs/upgrade.md explains how to raise it",
		rules.RulesVersionName, r.cfg.RulesVersion, "for_new_clusters", r.file.RulesVersion)
	return withRules(r.file, r.cfg.RulesVersion)
}

// olderRules counts the peers whose configuration differs from that of an empty replica only by older rules.
type olderRules struct {
	versions map[crypto.Digest]uint64 // versions has the digest of the configuration under each older version.
	found    chan uint64              // found receives the version that f+1 peers have.

	mu    sync.Mutex
	peers map[uint64]quorum.Set // peers lists who has reported each version.
}

// awaitOlderRules makes a replica that has never taken part look for older rules in the hellos of its peers.
func (r *Replica) awaitOlderRules() {
	if !keepsOlderRules(r.file) {
		return
	}

	o := &r.olderRules
	o.versions = map[crypto.Digest]uint64{}
	o.found = make(chan uint64, 1)
	o.peers = map[uint64]quorum.Set{}
	for version := range min(r.file.RulesVersion, rules.Latest) { // A later check refuses any higher version.
		if older := withRules(r.file, version); older.RulesVersion == version {
			o.versions[older.Digest()] = version
		}
	}
}

// hasOlderRules notes the digest of a peer's configuration, and reports whether this replica may have to adopt it.
func (r *Replica) hasOlderRules(peer int, digest crypto.Digest) bool {
	o := &r.olderRules
	version, isOlder := o.versions[digest]
	status := message.ReplicaStatus(r.status.Load())
	if !isOlder || (status != message.Starting && status != message.Learner) {
		return false
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	o.peers[version] = o.peers[version].With(peer)
	if o.peers[version].Len() > r.file.F() {
		select {
		case o.found <- version:
		default:
		}
	}
	return true
}

// An olderRulesError ends the run of a replica that has to adopt the version of its peers.
type olderRulesError struct{ version uint64 }

func (e olderRulesError) Error() string {
	return fmt.Sprintf("its cluster began with version %d of the rules", e.version)
}
