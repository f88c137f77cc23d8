package pbft

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// ownReplica returns the index of the replica whose key this client uses, or -1. An operator may use
// that key to read the status and the metrics of that replica.
func (c *cluster) ownReplica() int {
	if c.key == nil {
		return -1
	}
	line := c.publicKey()
	if slices.Contains(c.cfg.Admins, line) {
		return -1
	}
	return slices.IndexFunc(c.cfg.Nodes, func(n config.Node) bool { return n.Key == line })
}

// restrictToOwn removes all but the operator's own replica from s, and reports whether it has done so. It does this if
// the client uses a replica's key, and the other replicas do not show their status to that key.
func (c *cluster) restrictToOwn(s *pbftclient.Status) bool {
	own := c.ownReplica()
	at := slices.IndexFunc(s.Replicas, func(r pbftclient.ReplicaStatus) bool { return r.Index == own })
	others := c.voters().Where(func(i int) bool { return i != own && claimOf(s, i) != nil })
	if at < 0 || (s.Unconfirmed == nil && c.voters().Vouch(others)) {
		return false
	}
	s.Replicas = s.Replicas[at : at+1]
	return true
}

// checkOwn fails unless the operator's own replica has answered.
func checkOwn(r *pbftclient.ReplicaStatus) error {
	if r.Err != nil {
		return fmt.Errorf("this is the key of replica %d, which did not report its status", r.Index)
	}
	return nil
}

// noteOwnProblems describes the problems of the only replica that restrictToOwn has left in s.
func (p *program) noteOwnProblems(s *pbftclient.Status) {
	for _, problem := range s.Problems {
		if problem.Replica == s.Replicas[0].Index {
			p.names.Notef(p.stderr, "problem: %s", problem.Text)
		}
	}
}
