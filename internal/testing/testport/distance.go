package testport

import (
	"testing"
	"time"
)

// A Node is the part of config.Node that names a replica's ports. Importing that package would keep the packages below
// it from using this one in their tests.
type Node interface {
	Addr() string
	PeerAddr() string
}

// Spread adds a one-way delay to the links between replicas, and between replicas and clients. The replicas must be
// running inside Simulate.
func Spread[N Node](t testing.TB, nodes []N, delay time.Duration) {
	t.Helper()
	for _, n := range nodes {
		Shape(t, n.Addr(), Link{Delay: delay})
		Shape(t, n.PeerAddr(), Link{Delay: delay})
	}
}

// ClientTraffic returns the traffic that the public port of each replica has carried, by index. The replicas must be
// running inside Simulate.
func ClientTraffic[N Node](t testing.TB, nodes []N) (all []Traffic) {
	t.Helper()
	for _, n := range nodes {
		all = append(all, TrafficOf(t, n.Addr()))
	}
	return all
}
