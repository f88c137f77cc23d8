package pbftclient

import (
	"bytes"
	"errors"
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/escape"
	"github.com/pbft-go/pbft/internal/membership"
)

// A Problem is something that is wrong with a cluster or with one of its replicas.
type Problem struct {
	// Replica is the index of the replica concerned, or -1 if the problem affects the whole cluster.
	Replica int

	// Kind identifies the problem for programs. Later releases may add kinds.
	//
	// For the cluster it is "no_quorum", "unconfirmed" or "no_primary". For a replica it is "unreachable", "refuses",
	// "misconfigured", "starting", "changing", "learner", "halted", "not_ready", "fetching", "other_epoch",
	// "other_view", "behind" or "disconnected".
	Kind string

	// Text is a human-readable description of the problem, on one printable line. It may quote the replica.
	Text string
}

// findProblems returns the problems in a status, with at most one for each replica. behind holds the replicas that
// have failed to catch up.
func findProblems(v *clusterview.View, s *Status, behind agree.Set) (problems []Problem) {
	var answering, active agree.Set
	for _, r := range s.Replicas {
		if r.Err == nil {
			answering = answering.With(r.Index)
		}
		if r.takesPart() {
			active = active.With(r.Index)
		}
	}
	voters := v.Voters()
	switch {
	case !voters.Decide(active):
		problems = append(problems, Problem{-1, "no_quorum", fmt.Sprintf(
			"only %d of %d voters are known to take part, and ordering requests takes %d",
			voters.Count(active), voters.Len(), voters.Quorum())})
	case s.Unconfirmed != nil && v.CanChange():
		problems = append(problems, Problem{-1, "unconfirmed", escape.Printable(s.Unconfirmed.Error())})
	case s.Agreed.Primary < 0:
		problems = append(problems, Problem{-1, "no_primary", "the replicas do not agree on who the primary is"})
	}
	for i := range s.Replicas {
		r := &s.Replicas[i]
		kind, text := r.ownProblem(v.Known)
		if kind == "" {
			kind, text = r.problemAmong(s, behind, answering)
		}
		if kind == "" {
			continue
		}
		role := ""
		if s.Agreed != nil && s.Agreed.Primary == r.Index {
			role = " (the primary)"
		}
		text = fmt.Sprintf("replica %d%s at %s %s", r.Index, role, r.Addr, text)
		problems = append(problems, Problem{r.Index, kind, escape.Printable(text)})
	}
	return problems
}

// takesPart reports whether the replica is a voter and claims to be taking part in the protocol.
func (r *ReplicaStatus) takesPart() bool {
	state := r.Claim.GetStatus()
	return r.Votes &&
		(state == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL || state == pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING)
}

// ownProblem returns the problem that is evident from the replica's answer alone. kind is empty if there is none.
func (r *ReplicaStatus) ownProblem(known *membership.Cluster) (kind, text string) {
	x, reason := r.Claim, ""
	if x.GetStatusReason() != "" {
		reason = fmt.Sprintf("; it says: %.500s", x.GetStatusReason())
	}
	switch id, named := known.ID(); {
	case errors.Is(r.Err, clusterview.ErrDenied):
		return "refuses", fmt.Sprintf("refuses this client's key: %v", r.Err)
	case r.Err != nil:
		return "unreachable", fmt.Sprintf("does not answer: %v", r.Err)
	case named && !bytes.Equal(x.GetClusterId(), id[:]):
		return "misconfigured", fmt.Sprintf("belongs to cluster %.8x…, not %.8x…", x.GetClusterId(), id[:])
	case x.GetIndex() != uint32(r.Index):
		return "misconfigured", fmt.Sprintf("says that it is replica %d", x.GetIndex())
	case x.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_HALTED:
		return "halted", "has halted" + reason
	case x.GetInstalling() != 0:
		return "fetching", fmt.Sprintf("is fetching the state at batch %d from the others", x.GetInstalling())
	case x.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER, !r.Votes:
		return "learner", "is a learner, and has no vote until it has caught up and joined" + reason
	case x.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_STARTING:
		return "starting", "is still starting" + reason
	case x.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING:
		return "changing", "has given up on its primary, and is waiting for a new view" + reason
	case x.GetStatus() != pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL, reason != "":
		return "not_ready", "is not ready" + reason
	}
	return "", ""
}

// problemAmong returns the problem that is evident from comparing the replica with the others. kind is empty if there
// is none.
func (r *ReplicaStatus) problemAmong(s *Status, behind, answering agree.Set) (kind, text string) {
	x := r.Claim
	switch {
	case s.Agreed == nil:
	case s.Unconfirmed == nil && x.GetEpoch() < s.Epoch:
		return "other_epoch", fmt.Sprintf("is still in epoch %d, while the cluster is in epoch %d", x.GetEpoch(), s.Epoch)
	case s.Agreed.Primary >= 0 && x.GetView() != s.Agreed.View:
		return "other_view", fmt.Sprintf("is in view %d, while the cluster is in view %d", x.GetView(), s.Agreed.View)
	case behind.Has(r.Index):
		return "behind", fmt.Sprintf("is behind: it has executed up to batch %d, and the cluster up to batch %d",
			x.GetLastExecuted(), s.Agreed.Executed)
	}
	// A peer that is also unreachable for this client is reported once, rather than once for every other replica.
	for _, peer := range x.GetPeers() {
		if !peer.GetConnected() && answering.Has(int(peer.GetIndex())) {
			return "disconnected", fmt.Sprintf("says that it is not connected to replica %d", peer.GetIndex())
		}
	}
	return "", ""
}
