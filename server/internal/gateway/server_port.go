package gateway

import (
	"context"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
)

// A response of a session stream must fit into a message.
var _ [api.MaxResponse - outboxBytes - responseBytes]struct{}

// openPort creates the servers behind the port, and registers the services.
func (s *Server) openPort() (err error) {
	c := s.config()
	o := api.Options{
		Logger: s.log, Version: s.o.Version, Index: s.index, Sharers: s.o.ReplicasInProcess,
		About:  fmt.Sprintf("This is replica %d of a Byzantine-fault-tolerant replication service.", s.index),
		Access: "Callers need no key.",
		Gate:   gate{s}, Signed: s.auth != nil, TLS: s.o.Key != nil, WebOrigins: s.o.WebOrigins,
		LoopbackReplies: c.ReplyPolicy != config.ReplyListed && isLocalTrial(c),
		Linked:          s.backend.Linked, MayHaveOlderPeers: s.mayHaveOlderPeers, ServesClients: true,
		Metrics: []prometheus.Collector{portFigures{s}},
	}
	if o.Signed {
		o.Access = "Writes need a signature (pbft sign), and queries a token (pbft token) or a client certificate. " +
			"Callers without a key call the proxy (pbft serve), which also serves POST /request."
	}
	if s.o.Metrics != nil {
		o.Metrics = append(o.Metrics, s.o.Metrics)
	}

	if s.port, err = api.New(o, behindPort{s}); err != nil {
		return err
	}
	s.setConfig(c)

	handover := &handoverService{s: s}
	return s.port.Register(handlers{
		Server: s, Queries: s.port.Queries(),
		handoverService: handover, rehearsalService: rehearsalService{s: s, handover: handover, trials: newTrialTurns()},
	})
}

// isLocalTrial reports whether a cluster has no keys, and can be reached only from its own machine, like the proof of
// concept. Its callers can reach that machine's other ports anyway.
func isLocalTrial(c *config.Config) bool {
	isRemote := func(n config.Node) bool { return !n.Removed && !config.IsLoopback(n.Host) }
	listensLocally := c.Listen == "" || config.IsLoopback(c.Listen)
	return !c.Keyed() && !c.Signed() && listensLocally && !slices.ContainsFunc(c.Nodes, isRemote)
}

// behindPort implements api.Backend. Its longer methods are in the files of their subjects.
type behindPort struct{ *Server }

func (b behindPort) Config() *config.Config { return b.config() }
func (b behindPort) Application() string    { return b.config().StateMachine }
func (b behindPort) RulesVersion() uint64   { return b.config().RulesVersion }
func (b behindPort) View() uint64           { return b.backend.Info().View }
func (b behindPort) Ready() error           { return b.backend.Ready() }
func (b behindPort) Accepts() error         { return b.backend.Accepts() }

func (b behindPort) Window(ctx context.Context, client string) (low, next uint64, err error) {
	low, next, _, err = b.backend.ClientInfo(ctx, client)
	return low, next, err
}

// portFigures collects the metrics that only the port of a replica has.
type portFigures struct{ s *Server }

func (p portFigures) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(p, to) }

func (p portFigures) Collect(to chan<- prometheus.Metric) {
	put := func(kind prometheus.ValueType, name, help string, v float64, labels prometheus.Labels) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, v)
	}
	gauge := func(name, help string, v int) { put(prometheus.GaugeValue, name, help, float64(v), nil) }
	outcome := func(name, help, outcome string, v uint64) {
		put(prometheus.CounterValue, name, help, float64(v), prometheus.Labels{"outcome": outcome})
	}

	s := p.s

	const handshakes = "TLS handshakes on the public port, by outcome."
	outcome("pbft_client_handshakes_total", handshakes, "done", s.tls.done.Load())
	outcome("pbft_client_handshakes_total", handshakes, "failed", s.tls.failed.Load())

	streams, open := s.sessions.size()
	gauge("pbft_sessions", "Open client sessions.", open)
	gauge("pbft_client_streams", "Open client streams.", streams)
	gauge("pbft_waiting_callers", "Unary and JSON callers waiting for f+1 equal replies.", s.Waiting())
}

// Waiting returns the number of callers that are waiting for an outcome.
func (s *Server) Waiting() int { return s.collector.waiting() }

// Counters returns the gateway's counters for GetStatus, sorted by name.
func (s *Server) Counters() []*pbftv1.Counter {
	counts := s.port.Counts()
	streams, open := s.sessions.size()
	return []*pbftv1.Counter{
		{Name: "gateway_cross_site_refused", Value: counts.CrossSite},
		{Name: "gateway_replies_dropped", Value: counts.Dropped},
		{Name: "gateway_replies_failed", Value: counts.Failed},
		{Name: "gateway_replies_sent", Value: counts.Sent},
		{Name: "gateway_sessions", Value: uint64(open)},
		{Name: "gateway_streams", Value: uint64(streams)},
		{Name: "gateway_waiting_callers", Value: uint64(s.collector.waiting())},
	}
}
