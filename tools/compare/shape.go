//go:build linux

package main

import (
	"slices"
	"strings"
	"time"
)

const (
	keys = 100_000
	// A put of 64 bytes is "put k01234 " and its value, which is all that the replicas
	// get. etcd gets the same key and value.
	operationBytes = 64
	valueBytes     = operationBytes - len("put k01234 ")
)

// shape is a load, the same for both systems: so many requests in flight, each sent when the
// one before it was answered.
type shape struct {
	Name        string `json:"name"`
	InFlight    int    `json:"in_flight"`
	Connections int    `json:"connections"`
	Reads       bool   `json:"reads"` // linearizable
}

var shapes = []shape{
	{Name: "1 put", InFlight: 1, Connections: 1},
	{Name: "200 puts, 200 connections", InFlight: 200, Connections: 200},
	{Name: "1,000 puts, 1 connection", InFlight: 1000, Connections: 1},
	{Name: "1 read", InFlight: 1, Connections: 1, Reads: true},
	{Name: "200 reads, 200 connections", InFlight: 200, Connections: 200, Reads: true},
}

// shapesNamed returns the shapes whose name contains text.
func shapesNamed(text string) []shape {
	return slices.DeleteFunc(slices.Clone(shapes), func(s shape) bool { return !strings.Contains(s.Name, text) })
}

// load is a shape with what else both load generators need.
type load struct {
	shape
	Seed             int
	Warmup, Duration time.Duration
}

// limit is how long a process with this load may take: to connect, and to wait for the last
// answers.
func (l *load) limit() time.Duration { return l.Warmup + l.Duration + 30*time.Second }

// figures are the measurements of a load, a part of the report of "pbft bench".
type figures struct {
	Requests   int            `json:"requests"`
	Errors     int            `json:"errors"`
	ErrorTexts map[string]int `json:"error_texts,omitempty"`
	Throughput float64        `json:"throughput_per_s"`
	Latency    latency        `json:"latency_us"`
	CPU        cpu            `json:"cpu_us_per_request"`
}

type latency struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// cpu is the CPU time of all processes, the load's included.
type cpu struct {
	Total float64 `json:"total"`
}
