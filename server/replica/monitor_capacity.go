package replica

import (
	"maps"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/execution"
)

func addCapacity(s *pbftv1.GetStatusResponse, c execution.Capacity) {
	usage := func(name string, q request.Quota) *pbftv1.Usage {
		return &pbftv1.Usage{Name: name, Used: uint64(q.Used), Limit: uint64(q.Most)}
	}

	s.StateUsage = usage("", c.State)
	s.ClientUsage = usage("", c.Clients)
	if c.IdempotencyKeys > 0 {
		s.IdempotencyUsage = usage(c.IdempotencyName, c.IdempotencyShare)
	}

	names := slices.Sorted(maps.Keys(c.IDs))
	for _, name := range names[:min(len(names), protocol.MaxListedQuotas)] {
		s.IdUsage = append(s.IdUsage, usage(name, c.IDs[name]))
	}
}

func collectCapacity(to scrape, c execution.Capacity) {
	gauge(to, "pbft_application_limit_bytes", "Value of max_state_bytes.", c.State.Most)
	gauge(to, "pbft_clients_limit", "Value of max_clients.", c.Clients.Most)
	gauge(to, "pbft_clients_reserved", "Number of client ids that count towards max_clients.", c.Clients.Used)
	gauge(to, "pbft_id_quotas_nearly_full", "Number of names that use at least 80 % of their client ids.", len(c.IDs))
	gauge(to, "pbft_idempotency_keys", "Number of idempotency keys that are remembered.", c.IdempotencyKeys)
	gauge(to, "pbft_idempotency_share_bytes", "Memory that idempotency keys take up, for the name that uses the most.",
		c.IdempotencyShare.Used)
	gauge(to, "pbft_idempotency_share_limit_bytes", "The part of idempotency_memory that is open to that name.",
		c.IdempotencyShare.Most)
}
