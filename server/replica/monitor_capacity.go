package replica

import (
	"maps"
	"math"
	"slices"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/keytable"
)

// A capacity says how close the replicated state is to its limits at the moment.
type capacity struct {
	execution.Capacity
	keyWarnings  []keytable.Warning
	rulesVersion uint64
}

// capacityOf judges the idempotency keys by this replica's clock. The agreed time stands still while the cluster is
// idle, and so would a warning about a load that has ended.
func capacityOf(e *execution.Engine) capacity {
	nowUS := max(time.Now().UnixMicro(), e.TimeUS())
	keys := e.Keys()

	c := capacity{Capacity: e.Capacity(), keyWarnings: keys.Warnings(nowUS, protocol.MaxListedQuotas)}
	c.IdempotencyShare = keys.Usage(nowUS).Share
	c.rulesVersion, _ = e.Versions()
	return c
}

func addCapacity(s *pbftv1.GetStatusResponse, c capacity) {
	usage := func(name string, q request.Quota) *pbftv1.Usage {
		return &pbftv1.Usage{Name: name, Used: uint64(q.Used), Limit: uint64(q.Most)}
	}

	s.StateUsage = usage("", c.State)
	s.ClientUsage = usage("", c.Clients)
	if c.IdempotencyKeys > 0 {
		s.IdempotencyUsage = usage(c.IdempotencyName, c.IdempotencyShare)
	}
	for _, w := range c.keyWarnings {
		s.KeyWarnings = append(s.KeyWarnings, keyWarningOf(w))
	}

	names := slices.Sorted(maps.Keys(c.IDs))
	for _, name := range names[:min(len(names), protocol.MaxListedQuotas)] {
		s.IdUsage = append(s.IdUsage, usage(name, c.IDs[name]))
	}
}

func keyWarningOf(w keytable.Warning) *pbftv1.KeyWarning {
	out := &pbftv1.KeyWarning{
		Name: w.Name, Used: uint64(w.Share.Used), Limit: uint64(w.Share.Most), AdvisedRetentionS: uint64(w.Advice.Seconds()),
	}
	if w.RunsOut {
		out.LeftS = new(uint64(math.Ceil(w.Left.Seconds())))
	}
	return out
}

func collectCapacity(to scrape, c capacity) {
	gauge(to, "pbft_application_limit_bytes", "Value of max_state_bytes.", c.State.Most)
	gauge(to, "pbft_clients_limit", "Value of max_clients.", c.Clients.Most)
	gauge(to, "pbft_clients_reserved", "Number of client ids that count towards max_clients.", c.Clients.Used)
	gauge(to, "pbft_id_quotas_nearly_full", "Number of names that use at least 80 % of their client ids.", len(c.IDs))
	gauge(to, "pbft_idempotency_keys", "Number of idempotency keys that are remembered.", c.IdempotencyKeys)
	gauge(to, "pbft_idempotency_share_bytes", "Memory that idempotency keys take up, for the name that uses the most.",
		c.IdempotencyShare.Used)
	gauge(to, "pbft_idempotency_share_limit_bytes", "The part of idempotency_memory that is open to that name.",
		c.IdempotencyShare.Most)
	collectKeyWarnings(to, c)
}

func collectKeyWarnings(to scrape, c capacity) {
	report := func(left float64, name, command string) {
		gauge(to, "pbft_idempotency_seconds_left", "Time until a name's new idempotency keys are refused, at its recent "+
			"rate, or +Inf if no name is running out of room.", left, "name", name, "command", command)
	}

	reported := false
	for _, w := range c.keyWarnings {
		command := ""
		if w.Advice > 0 && c.rulesVersion >= rules.RetentionsSince {
			command = idempotency.RetentionCommand(w.Name, w.Advice)
		}
		if w.RunsOut {
			report(w.Left.Seconds(), w.Name, command)
			reported = true
		}
	}
	if !reported {
		report(math.Inf(1), "", "")
	}
}
