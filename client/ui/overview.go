package ui

import (
	"encoding/hex"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// An overview is everything on the page except the diagrams and the log. page/types.js describes the same format.
type overview struct {
	Cluster     string `json:"cluster"`
	Application string `json:"application"`
	Client      string `json:"client"`
	Keys        bool   `json:"keys"`
	Demo        bool   `json:"demo"`
	EarlyCommit bool   `json:"earlyCommit"` // EarlyCommit is the position of the demo's switch.
	Unnamed     bool   `json:"unnamed"`     // Unnamed is set if the cluster's rules are too old for idempotency keys.

	Verdict      problem   `json:"verdict"`
	Problems     []problem `json:"problems"`
	Consequences []problem `json:"consequences"` // Consequences holds the problems that a lost quorum explains.
	Accusations  bool      `json:"accusations"`  // Accusations is set if a problem reports a lie, whether proved or not.

	// These fields are nil unless f+1 voters vouch for them.
	Position *health.Position `json:"position"`
	Program  *string          `json:"program"` // Program is the active program's SHA-256, or empty before the first.
	Executed *uint64          `json:"executed"`
	Latest   *uint64          `json:"latest"` // Latest is the last batch that held a request, as far as the traces say.

	Voters    int           `json:"voters"`
	Quorum    int           `json:"quorum"`
	Tolerated int           `json:"tolerated"`
	Replicas  []replicaView `json:"replicas"`
	Proposals proposalsView `json:"proposals"`
	Samples   []sample      `json:"samples"`
	Journal   []entry       `json:"journal"`
	Yours     []logLine     `json:"yours"` // Yours holds the user's latest requests to the demo, oldest first.
}

// A replicaView is one replica's card.
type replicaView struct {
	Index   int    `json:"index"`
	Address string `json:"address"`
	Owner   string `json:"owner"` // Owner is the name of its organisation, or empty.
	Votes   bool   `json:"votes"`
	State   string `json:"state"`
	Process string `json:"process"` // Process is what Controls.Condition says, or empty.
	Claim   *claim `json:"claim"`   // Claim is nil if the replica is not answering.
	Lying   bool   `json:"lying"`   // Lying is set if the demo has told the replica to lie.
	Caught  bool   `json:"caught"`  // Caught is set if the diagnosis, which does not know that, names it as a liar.
}

// A claim is what a replica says about itself.
type claim struct {
	health.Position
	Executed   uint64  `json:"executed"`
	Lag        uint64  `json:"lag"`
	Pending    uint64  `json:"pending"`
	Checkpoint uint64  `json:"checkpoint"`
	Links      int     `json:"links"`
	Peers      int     `json:"peers"`
	RoundTrip  float64 `json:"roundTrip"` // RoundTrip is how long the answer took, in milliseconds.
	Version    string  `json:"version"`
	Differs    bool    `json:"differs"` // Differs is set if the position is not the one that f+1 voters agree on.

	// These sizes are in bytes. StateLimit and DiskFree are 0 if the replica does not report them.
	State      uint64 `json:"state"`
	StateLimit uint64 `json:"stateLimit"`
	Disk       uint64 `json:"disk"`
	DiskFree   uint64 `json:"diskFree"`
}

func (s *Server) overview() *overview {
	latest := s.watcher.snapshot()
	o := summarise(latest)
	o.Application = quote(s.watcher.application())
	o.Client = quote(s.client.ID())
	o.Keys = s.hasKey()
	o.Demo = s.o.Controls != nil
	o.Samples, o.Journal = s.watcher.history()
	o.Proposals = s.proposals.get()
	o.Yours = s.yours.get()

	if o.Demo {
		o.Verdict = demoVerdict(latest)
		o.EarlyCommit = s.o.Controls.EarlyCommit()
		for i := range o.Replicas {
			o.Replicas[i].Process = s.o.Controls.Condition(o.Replicas[i].Index)
			o.Replicas[i].Lying = s.o.Controls.Liar() == o.Replicas[i].Index
		}
	}
	return o
}

// summarise returns the parts of the overview that follow from the replicas' answers.
func summarise(s *snapshot) *overview {
	o := &overview{
		Voters: s.Voters.Len(), Quorum: s.Voters.Quorum(), Tolerated: s.view.Known.F(), Position: s.Position,
		Replicas: []replicaView{}, // The page expects lists, even empty ones.
	}
	o.Problems, o.Consequences = sortProblems(s)
	o.Accusations = slices.ContainsFunc(s.Problems(), func(p health.Problem) bool {
		return p.NamesLiar() || p.Kind == "accuses"
	})
	o.Verdict = verdict(s)

	if id, known := s.view.Known.ID(); known {
		o.Cluster = hex.EncodeToString(id[:4])
	}
	version, known := s.Reached((*health.Claim).GetRulesVersion)
	o.Unnamed = known && version < rules.KeysSince
	o.Program = optional(s.Program())
	o.Executed = optional(s.Reached((*health.Claim).GetLastExecuted))
	o.Latest = optional(s.reached(func(r replica) (uint64, bool) {
		n := r.last().report.trace.GetLatestBatch()
		return n, n != 0
	}))

	liars := s.Liars()
	owners := s.view.Found.Owners()
	for _, r := range s.Replicas {
		v := replicaView{Index: r.Index, Address: quote(r.Addr), Votes: s.Voters.Has(r.Index), State: s.State(&r)}
		v.Caught = liars.Has(r.Index)
		v.Owner = quote(owners[strconv.Itoa(r.Index)])
		if s.Claim(r.Index) != nil {
			v.Claim = claimOf(s.polled[r.Index].last())
			v.Claim.Differs = o.Position != nil && v.Claim.Position != *o.Position
		}
		o.Replicas = append(o.Replicas, v)
	}
	return o
}

func optional[T any](value T, ok bool) *T {
	if !ok {
		return nil
	}
	return &value
}

func claimOf(x reading) *claim {
	c := &claim{
		Position: health.PositionOf(x.status), Executed: x.status.GetLastExecuted(), Lag: x.progress().Lag(),
		Pending: x.status.GetPendingRequests(), Checkpoint: x.status.GetLowWatermark(), Peers: len(x.status.GetPeers()),
		RoundTrip: x.answered.Sub(x.asked).Seconds() * 1e3, Version: quote(x.status.GetVersion()),
		State: x.status.GetStateUsage().GetUsed(), StateLimit: x.status.GetStateUsage().GetLimit(),
		Disk: x.status.GetLogBytes() + x.status.GetStateBytes(), DiskFree: x.status.GetDiskFreeBytes(),
	}
	for _, p := range x.status.GetPeers() {
		if p.GetConnected() {
			c.Links++
		}
	}
	return c
}
