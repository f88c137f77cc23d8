package replica

import (
	"context"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Counting keys takes a pass over the state. Apart from a burst, it may use one part in countShare of the executor's
// time.
const (
	countShare = 20
	countBurst = 10 * time.Second
)

// Spaces implements gateway.Member.
func (b served) Spaces(ctx context.Context, firstPrefix string) (*pbftv1.ListSpacesResponse, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) *pbftv1.ListSpacesResponse {
		out := &pbftv1.ListSpacesResponse{Spaces: spacesOf(e)}
		forecastCharges(e, out)

		// Keys are counted only for a caller that is about to create the first space.
		began := time.Now()
		debt := max(b.exec.countedUntil.Sub(began), 0)
		if firstPrefix != "" && out.Spaces == nil && debt < countBurst {
			st, meter := e.Meter()
			out.Counted = true
			out.KeysOutside = uint64(meter.KeysOutside(st, firstPrefix))
			b.exec.countedUntil = began.Add(debt + countShare*time.Since(began))
		}
		return out
	})
}

// forecastCharges adds what the index of timers is going to be charged, if the rules do not charge it yet.
func forecastCharges(e *execution.Engine, out *pbftv1.ListSpacesResponse) {
	st, _ := e.Meter()
	hosted, ok := st.(deployment.Hosted)
	version := statemachine.RulesVersionOf(st)
	inKV := version < rules.KVChargedExpirySince && e.RunsKV()
	inProgram := version < rules.ChargedSpacesSince && e.Program().Language >= deployment.ChargedTimersSince
	if !ok || e.Timers() == 0 || (!inKV && !inProgram) {
		return
	}

	if inKV { // A program's state is charged for the index already.
		out.RaisedStateBytes = uint64(e.StateBytes() + hosted.Host().TimerIndexBytes())
	}
	for i, space := range out.GetSpaces() {
		space.UnchargedBytes = uint64(hosted.Host().SpaceIndexBytes(i))
	}
}

func spacesOf(e *execution.Engine) (all []*pbftv1.Space) {
	st, meter := e.Meter()
	spaces, _ := statemachine.SpacesOf(st)
	for i, s := range spaces {
		all = append(all, listedSpace(s, meter.SpaceUsage(st, i)))
	}

	// No request can get ahead of these, so they are as good as in force.
	for _, s := range e.FirstSpaces() {
		all = append(all, listedSpace(s, 0))
	}
	return all
}

func listedSpace(s statemachine.Space, used int) *pbftv1.Space {
	return &pbftv1.Space{
		Prefix: s.Prefix, Writers: tenancy.OpOf(s).Writers, QuotaBytes: uint64(s.Quota), Compact: s.Compact,
		UsedBytes: uint64(used),
	}
}

// nearlyFullSpaces returns the prefixes of the spaces that use more than 80 % of their quotas.
func nearlyFullSpaces(e *execution.Engine) (prefixes []string) {
	for _, s := range spacesOf(e) {
		if s.GetUsedBytes()*5 > s.GetQuotaBytes()*4 {
			prefixes = append(prefixes, s.GetPrefix())
		}
	}
	return prefixes
}

func (r *Replica) collectSpaces(ctx context.Context, to scrape) {
	spaces, _ := inspectExecutor(ctx, r.exec, spacesOf) // If the executor is busy, the metrics are left out.
	for _, s := range spaces {
		gauge(to, "pbft_space_used_bytes", "Size of a space's entries, in bytes.", s.GetUsedBytes(), "prefix", s.GetPrefix())
		gauge(to, "pbft_space_quota_bytes", "Quota of a space, in bytes.", s.GetQuotaBytes(), "prefix", s.GetPrefix())
	}
}

// IDsFrom returns up to limit client ids that belong to the same name as first, starting at first. It also returns the
// version of the rules in force.
func (b served) IDsFrom(ctx context.Context, first string, limit int) ([]string, uint64, error) {
	type answer struct {
		ids     []string
		version uint64
	}

	a, err := inspectExecutor(ctx, b.exec, func(e *execution.Engine) answer {
		version, _ := e.Versions()
		return answer{ids: e.IDsFrom(first, limit), version: version}
	})
	return a.ids, a.version, err
}

// ServiceIDs returns the ids among which the processes of a name spread out.
func (b served) ServiceIDs(ctx context.Context, name string) (clienttable.ServiceIDs, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) clienttable.ServiceIDs {
		return e.ServiceIDs(name)
	})
}
