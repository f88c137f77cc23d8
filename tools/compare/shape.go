//go:build linux

package main

import (
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	keyCount = 100_000
	// counterKey is the key that a shape with Counter increments.
	counterKey = "counter"
	// operationBytes is the size of a put as the replicas receive it: "put k01234 " followed by the value. etcd gets a key
	// and a value of the same sizes.
	operationBytes = 64
	valueBytes     = operationBytes - len("put k01234 ")
)

// shape describes a load that is applied to both systems. It is a closed loop with InFlight requests in flight: each
// answer triggers the next request.
type shape struct {
	Name        string `json:"name"`
	InFlight    int    `json:"in_flight"`
	Connections int    `json:"connections"`
	Reads       bool   `json:"reads"` // Reads selects linearizable reads instead of puts.
	// Counter makes every request increment the same key: with add in kv, and with a loop of compare-and-swap in etcd.
	Counter bool `json:"counter,omitempty"`
	// Blocking gives each request on a single connection to the replicas a goroutine that calls Submit. Otherwise that
	// load comes from "pbft bench", which uses Session.Start. With several connections, and in etcd, calls always block.
	Blocking bool `json:"blocking,omitempty"`
	// Watched makes a put count as answered only once a watch on another connection has delivered its event.
	Watched bool `json:"watched"`
	// Proxied makes the replicas run the etcd application behind a proxy, so that both systems get the very same load.
	// Otherwise they run kv, and get an equivalent load.
	Proxied bool `json:"proxied"`
	Comet   bool `json:"cometbft"` // Comet compares the replicas with CometBFT instead of etcd.
	// Plain, if it is not empty, replaces the Go clients of both systems with single calls to one node.
	Plain protocol `json:"plain,omitempty"`
	// Served sends the Plain calls through "pbft serve", with an idempotency key for each put. That proxy runs without
	// TLS, so etcd's clients do too.
	Served bool `json:"served,omitempty"`
	// Library, if it is not empty, replaces the Go clients of both systems with their libraries for that language. Each
	// connection is then a process, and all of them share one key.
	Library language `json:"library,omitempty"`
	// Ungrouped switches off the option service of our library, which otherwise has its defaults.
	Ungrouped bool `json:"ungrouped,omitempty"`
	// Reconnects makes each call with JSON open a new connection, as curl does.
	Reconnects bool `json:"reconnects,omitempty"`
	// Settle is added to the replicas' warm-up. A crowd of Go clients needs it to switch to one stream each.
	Settle time.Duration `json:"settle_ns,omitempty"`
}

// A protocol is a way of calling a system without its client library.
type protocol string

const (
	plainJSON protocol = "JSON"
	plainGRPC protocol = "gRPC"
)

// names returns the names of the two systems, in the order used in results.
func (s shape) names() [2]string {
	if s.Comet {
		return [2]string{"pbft", "cometbft"}
	}
	return [2]string{"pbft", "etcd"}
}

// sameSystems reports whether two shapes run on the same pair of clusters.
func (s shape) sameSystems(t shape) bool {
	return s.Proxied == t.Proxied && s.Comet == t.Comet && s.Served == t.Served &&
		(s.Plain == "") == (t.Plain == "") && (s.Library == "") == (t.Library == "")
}

// needsKeys reports whether a shape uses the proxy or a library, neither of which works in a cluster without keys.
func (s shape) needsKeys() bool { return s.Served || s.Library != "" }

// needsValues reports whether the set that a shape belongs to has reads, so that its systems must be filled first.
func (s shape) needsValues() bool { return s.Served || (!s.Comet && s.Plain == "") }

var shapes = slices.Concat(goShapes, libraryShapes(python), libraryShapes(typescript), libraryShapes(golang))

// goShapes holds the loads that are generated in Go.
var goShapes = []shape{
	{Name: "1 put", InFlight: 1, Connections: 1},
	{Name: "200 puts, 200 connections", InFlight: 200, Connections: 200},
	{Name: "2,000 puts, 2,000 connections", InFlight: 2000, Connections: 2000, Settle: 20 * time.Second},
	{Name: "1,000 puts, 1 connection", InFlight: 1000, Connections: 1},
	{Name: "1,000 puts, Submit", InFlight: 1000, Connections: 1, Blocking: true},
	{Name: "1 put, after that burst", InFlight: 1, Connections: 1},
	{Name: "1 read", InFlight: 1, Connections: 1, Reads: true},
	{Name: "200 reads, 200 connections", InFlight: 200, Connections: 200, Reads: true},
	{Name: "200 increments of one key", InFlight: 200, Connections: 200, Counter: true},

	{Name: "plain JSON, 1 connection", InFlight: 1, Connections: 1, Plain: plainJSON},
	{Name: "plain JSON, 200 connections", InFlight: 200, Connections: 200, Plain: plainJSON},
	{Name: "plain JSON, 32 reconnecting", InFlight: 32, Connections: 32, Plain: plainJSON, Reconnects: true},
	{Name: "plain gRPC, 1 connection", InFlight: 1, Connections: 1, Plain: plainGRPC},
	{Name: "plain gRPC, 200 connections", InFlight: 200, Connections: 200, Plain: plainGRPC},
	{Name: "plain gRPC, 2,000 connections", InFlight: 2000, Connections: 2000, Plain: plainGRPC},

	servedShape("proxy JSON puts, 1 connection", shape{Connections: 1, Plain: plainJSON}),
	servedShape("proxy JSON puts, 200 connections", shape{Connections: 200, Plain: plainJSON}),
	servedShape("proxy JSON reads, 1 connection", shape{Connections: 1, Plain: plainJSON, Reads: true}),
	servedShape("proxy JSON reads, 200 connections", shape{Connections: 200, Plain: plainJSON, Reads: true}),
	servedShape("proxy gRPC puts, 1 connection", shape{Connections: 1, Plain: plainGRPC}),
	servedShape("proxy gRPC puts, 200 connections", shape{Connections: 200, Plain: plainGRPC}),
	servedShape("proxy gRPC reads, 1 connection", shape{Connections: 1, Plain: plainGRPC, Reads: true}),
	servedShape("proxy gRPC reads, 200 connections", shape{Connections: 200, Plain: plainGRPC, Reads: true}),

	{Name: "clientv3, 1 put", InFlight: 1, Connections: 1, Proxied: true},
	{Name: "clientv3, 200 puts", InFlight: 200, Connections: 1, Proxied: true},
	{Name: "clientv3, 1 read", InFlight: 1, Connections: 1, Reads: true, Proxied: true},
	{Name: "clientv3, 200 reads", InFlight: 200, Connections: 1, Reads: true, Proxied: true},
	{Name: "clientv3, 1 watched put", InFlight: 1, Connections: 1, Watched: true, Proxied: true},

	{Name: "CometBFT, 1 write", InFlight: 1, Connections: 1, Comet: true},
	{Name: "CometBFT, 200 connections", InFlight: 200, Connections: 200, Comet: true},
	{Name: "CometBFT, 1,000 writes", InFlight: 1000, Connections: 1, Comet: true},
	{Name: "CometBFT, 10,000 writes", InFlight: 10_000, Connections: 1, Comet: true},
}

// servedShape completes a shape that goes through "pbft serve", with one call in flight on each connection.
func servedShape(name string, s shape) shape {
	s.Name = name
	s.InFlight = s.Connections
	s.Served = true
	return s
}

// shapesNamed returns the shapes whose name contains text.
func shapesNamed(text string) []shape {
	return slices.DeleteFunc(slices.Clone(shapes), func(s shape) bool { return !strings.Contains(s.Name, text) })
}

// load is a shape together with the other parameters that both load generators need.
type load struct {
	shape
	Seed             int
	Warmup, Duration time.Duration
}

// limit returns how long a load generator may run. It includes time to connect and to wait for the last answers.
func (l *load) limit() time.Duration {
	connecting := time.Duration(l.Connections) * 50 * time.Millisecond
	return connecting + l.Warmup + l.Duration + time.Minute
}

// figures holds the measurements of one load.
type figures = cluster.Report
