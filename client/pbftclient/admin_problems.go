package pbftclient

import (
	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Problem is something that is wrong with a cluster or with one of its replicas.
type Problem struct {
	// Replica is the index of the replica concerned, or -1 if the problem affects the whole cluster.
	Replica int

	// Kind identifies the problem for programs, for example "no_quorum", "unreachable" or "equivocation".
	// docs/reference/scripting.md lists the kinds, and later releases may add more.
	Kind string

	// Text is a human-readable description of the problem, on one printable line. It may end with a quotation of the
	// replica.
	Text string

	// Warning is set if the problem needs attention, but does not keep the cluster from being [Status.Healthy]. An
	// example is an equivocation, which the replicas keep reporting long after it has happened.
	Warning bool
}

// findProblems returns the problems in a status. adrift holds the replicas that are out of step with the others.
func findProblems(v *clusterview.View, s *Status, adrift quorum.Set) (problems []Problem) {
	for _, p := range examine(v, s.Replicas, adrift).Problems() {
		problems = append(problems, Problem{Replica: p.Replica, Kind: p.Kind, Text: p.String(), Warning: p.Warning})
	}
	return problems
}

// examine hands the replicas' answers to package health.
func examine(v *clusterview.View, replicas []ReplicaStatus, adrift quorum.Set) *health.Cluster {
	all := make([]health.Replica, len(replicas))
	for i, r := range replicas {
		all[i] = health.Replica{Index: r.Index, Addr: r.Addr, Claim: r.Claim, Err: r.Err, Adrift: adrift.Has(r.Index)}
	}
	return health.Examine(v, all)
}
