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

	// A shape with Large has few keys, and values near the limits of both systems.
	largeKeys, largeValueBytes = 8, 900_000
)

// shape describes a load that is applied to both systems. It is a closed loop with InFlight requests in flight: each
// answer triggers the next request.
type shape struct {
	Name        string `json:"name"`
	InFlight    int    `json:"in_flight"`
	Connections int    `json:"connections"`
	Reads       bool   `json:"reads"` // Reads selects linearizable reads instead of puts.
	Large       bool   `json:"large,omitempty"`
	// Steps, if it is not 0, makes every request put that many keys atomically.
	Steps int `json:"steps,omitempty"`
	// Entries, if it is not 0, makes every request list that many entries with their values. It is a power of ten.
	Entries int `json:"entries,omitempty"`
	// History makes every request list the changes of one key. etcd has no such call, and serves a watch from revision 1.
	History bool `json:"history,omitempty"`
	// Proved makes each put with JSON ask for its receipt. etcd has none, and gets an ordinary put.
	Proved bool `json:"proved,omitempty"`
	// Command, if it is not empty, makes every request a process of pbft or etcdctl.
	Command command `json:"command,omitempty"`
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
	// Against compares the replicas with those of another clone instead.
	Against bool `json:"against,omitempty"`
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
	switch {
	case s.Against:
		return [2]string{"pbft", "other"}
	case s.Comet:
		return [2]string{"pbft", "cometbft"}
	}
	return [2]string{"pbft", "etcd"}
}

// size returns the number of keys that a shape uses, and the size of their values.
func (s shape) size() (keys, bytes int) {
	if s.Large {
		return largeKeys, largeValueBytes
	}
	return keyCount, valueBytes
}

// sameSystems reports whether two shapes run on the same pair of clusters.
func (s shape) sameSystems(t shape) bool {
	return s.Proxied == t.Proxied && s.Comet == t.Comet && s.Served == t.Served && s.Large == t.Large &&
		(s.Plain == "") == (t.Plain == "") && (s.Library == "") == (t.Library == "") &&
		(s.Command == "") == (t.Command == "") && s.History == t.History
}

// needsKeys reports whether a shape is set up only for a cluster with keys.
func (s shape) needsKeys() bool { return s.Served || s.Library != "" || s.Command != "" }

// needsValues reports whether the set that a shape belongs to has reads, so that its systems must be filled first.
func (s shape) needsValues() bool { return !s.Large && (s.Served || (!s.Comet && s.Plain == "")) }

var shapes = slices.Concat(
	goShapes, largeShapes, commandShapes, libraryShapes(python), libraryShapes(typescript), libraryShapes(golang),
	largeLibraryShapes(python), largeLibraryShapes(typescript),
)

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
	{Name: "1 atomic of 2 puts", InFlight: 1, Connections: 1, Blocking: true, Steps: 2},
	{Name: "1 atomic of 100 puts", InFlight: 1, Connections: 1, Blocking: true, Steps: 100},
	{Name: "1 list of 10", InFlight: 1, Connections: 1, Blocking: true, Entries: 10},
	{Name: "1 list of 1,000", InFlight: 1, Connections: 1, Blocking: true, Entries: 1000},

	{Name: "1 history of a key", InFlight: 1, Connections: 1, Blocking: true, History: true},

	{Name: "plain JSON, 1 connection", InFlight: 1, Connections: 1, Plain: plainJSON},
	{Name: "plain JSON, 200 connections", InFlight: 200, Connections: 200, Plain: plainJSON},
	{Name: "plain JSON, 32 reconnecting", InFlight: 32, Connections: 32, Plain: plainJSON, Reconnects: true},
	{Name: "plain gRPC, 1 connection", InFlight: 1, Connections: 1, Plain: plainGRPC},
	{Name: "plain gRPC, 200 connections", InFlight: 200, Connections: 200, Plain: plainGRPC},
	{Name: "plain gRPC, 2,000 connections", InFlight: 2000, Connections: 2000, Plain: plainGRPC},

	servedShape("proxy JSON puts, 1 connection", shape{Connections: 1, Plain: plainJSON}),
	servedShape("proxy JSON puts, 200 connections", shape{Connections: 200, Plain: plainJSON}),
	servedShape("proxy JSON puts with receipts, 1 connection", shape{Connections: 1, Plain: plainJSON, Proved: true}),
	servedShape("proxy JSON puts with receipts, 200 connections", shape{Connections: 200, Plain: plainJSON, Proved: true}),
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
	{Name: "clientv3, 1 atomic of 2 puts", InFlight: 1, Connections: 1, Steps: 2, Proxied: true},
	{Name: "clientv3, 1 atomic of 100 puts", InFlight: 1, Connections: 1, Steps: 100, Proxied: true},
	{Name: "clientv3, 1 list of 10", InFlight: 1, Connections: 1, Entries: 10, Proxied: true},
	{Name: "clientv3, 1 list of 1,000", InFlight: 1, Connections: 1, Entries: 1000, Proxied: true},

	{Name: "CometBFT, 1 write", InFlight: 1, Connections: 1, Comet: true},
	{Name: "CometBFT, 200 connections", InFlight: 200, Connections: 200, Comet: true},
	{Name: "CometBFT, 1,000 writes", InFlight: 1000, Connections: 1, Comet: true},
	{Name: "CometBFT, 10,000 writes", InFlight: 10_000, Connections: 1, Comet: true},
}

// largeShapes have clusters of their own, because the data that they leave behind would slow the other loads down.
var largeShapes = []shape{
	{Name: "1 large put", InFlight: 1, Connections: 1, Blocking: true, Large: true},
	{Name: "1 large read", InFlight: 1, Connections: 1, Blocking: true, Large: true, Reads: true},

	servedShape("proxy JSON, 1 large put", shape{Connections: 1, Plain: plainJSON, Large: true}),
	servedShape("proxy JSON, 1 large read", shape{Connections: 1, Plain: plainJSON, Large: true, Reads: true}),
	servedShape("proxy gRPC, 1 large put", shape{Connections: 1, Plain: plainGRPC, Large: true}),
	servedShape("proxy gRPC, 1 large read", shape{Connections: 1, Plain: plainGRPC, Large: true, Reads: true}),

	{Name: "clientv3, 1 large put", InFlight: 1, Connections: 1, Proxied: true, Large: true},
	{Name: "clientv3, 1 large read", InFlight: 1, Connections: 1, Proxied: true, Large: true, Reads: true},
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
