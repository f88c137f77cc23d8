// Package sim runs whole clusters from a seed: the core, the event loop, the execution and
// the storage of production, for 4 to 10 replicas and several clients, on networks, disks and
// clocks that fail. One goroutine runs a seed, and the result depends on the seed only, so
// that every failure can be repeated.
//
// # What a seed does
//
// First, a Plan is drawn from it: the configuration, all durations, what clients ask for,
// which replicas lie and how, and which faults happen when. At most f replicas lie, stop for
// good, or lose data. Any number may lose power and restart from their disks, be
// disconnected, suspended or slow, or have a wrong clock, for a while. At Plan.End all faults
// end, but liars continue. During the run, a checker compares everything that correct
// replicas send, persist and execute, and everything that clients accept, with the invariants
// of docs/simulator.md: I1 to I27. After the faults, every request must be answered, every
// replica must catch up, and views must stop changing: L1 to L6.
//
// # Disks
//
// In most plans each replica has a disk (disk.go): the log and the database of production, on
// file systems in memory that lose what was not synced. Power fails between any two effects,
// or during a write, a save or a start, and comes back after a while (power.go). The checker
// knows what is durable (check_disk.go): the record of a vote must be durable before the vote
// is sent, and must still be there after a restart. storage.Queue writes as in production,
// driven by events instead of its goroutine (persist.go).
//
// # Epochs and keys
//
// In some plans an authority changes keys, settings and members (members.go), and replicas start
// late. Two replicas have a link only if each knows the other's key (links.go). Without a link
// they exchange the proofs of epochs, and follow them by the rules of package trust (proofs.go).
//
// # How to see what a seed does
//
//	go test ./server/sim -run TestSeed -args -seed=17 -trace
//
// prints the plan and one line per event. Many seeds, on all processors:
//
//	go run ./server/sim/explore -for 10m
//
// # How to add a behaviour of liars
//
// A file lie_*.go has a Behaviour, and the table in liar.go names it. It is a layer around the real core of a
// lying replica, and may change, drop and invent messages in both directions; see Behaviour,
// Liar and Collusion.
package sim
