// Package sim simulates whole clusters deterministically. It runs the production consensus core, event loop, execution
// engine and storage for 4 to 10 replicas and several clients, on networks, disks and clocks that fail. Each run takes
// place in one goroutine and depends only on its seed, so every failure can be reproduced.
//
// # What a seed does
//
// A run begins by drawing a Plan from the seed (draw*.go). The plan fixes the configuration, all durations,
// the clients' workload, which replicas lie and how, and when each fault happens. Except in the rebuilds below, at
// most f replicas lie, stop permanently or lose data. Any number may temporarily lose power, be disconnected,
// suspended or slow, or have a wrong clock. All faults end at Plan.End, but liars keep lying.
//
// Throughout the run, a checker (check*.go) tests the invariants I1 to I28 of testing.md against everything
// that correct replicas send, persist and execute, and everything that clients accept. Once the faults have ended,
// every request must be answered, every replica must catch up, and views must stop changing (L1 to L6, live.go).
// Some seeds test performance instead. A run called a race checks that only slow primaries are replaced (L8 and L9,
// race.go), and one called a strain checks that slow links are used well (L10 and L11, check_strain.go).
//
// # Disks
//
// In most plans each replica has a disk (disk.go), which holds the production log and database on in-memory
// file systems that lose unsynced data in a crash. Power can fail between any two effects, or during a write,
// a save or a start, and returns after a while (power.go). The checker tracks what is durable
// (check_disk.go): the record of a vote must be durable before the vote is sent, and must survive a restart.
// Records are written by the production storage.Queue, which is driven by events instead of a goroutine
// (persist.go).
//
// A replica with a disk may found the cluster only if that disk has the mark, which is lost with it (mark.go). Some
// plans rebuild any number of hosts, even during the founding (draw_rebuilds.go). If those are more than f, only
// safety is checked.
//
// # Epochs and keys
//
// In some plans an authority changes keys, settings and members (members.go), and some replicas start late.
// Two replicas have a link only if each knows the other's key (links.go). Replicas without a link exchange
// the proofs of epochs, and follow them by the rules of package epochproof (proofs.go).
//
// # Other files
//
//   - run.go, world.go, queue.go: the entry point, and the events of a run
//   - host.go, loop.go, executor.go, gateway.go: one replica
//   - network.go, bandwidth.go, faults.go: message delivery and injected faults
//   - client.go, client_replies.go, reads.go: correct clients
//   - names.go, proxy.go: names with several client ids, and proxies that group the calls of many callers
//   - timers.go: an application with timers, and its invariants I40, I41 and L20
//   - check_expiry.go: the safe time of keys that expire (I42)
//   - idempotency.go: clients that name their writes, and the invariants I70 to I73
//   - authority.go, board.go: administrators
//   - keys.go, verify.go: symbolic signatures and the verification of messages
//   - history.go, decide.go: the models with which the checker compares the replicas
//   - liar.go, collusion.go, lie_*.go: Byzantine replicas and clients
//
// # How to see what a seed does
//
//	go test ./server/internal/sim -v -run '^TestSeed$' -seed 17 -trace
//
// prints the plan, followed by one line per event. To run many seeds on all processors, use
//
//	go run ./server/internal/sim/explore -for 10m
//
// # How to add a Byzantine behaviour
//
// Implement Behaviour in one of the lie_*.go files, and add it to the registry in liar.go. A behaviour is a
// layer around the real core of a lying replica. It can change, drop and invent messages in both directions;
// see Behaviour, Liar and Collusion.
package sim
