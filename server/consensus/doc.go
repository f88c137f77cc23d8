// Package consensus is PBFT (Castro and Liskov, OSDI '99 and TOCS 2002) as a pure state
// machine.
//
// Replica.Step takes an Input and appends what the host must do to Effects. It starts no
// goroutine, reads no clock, takes no randomness, does no I/O, and never lets the order of a
// map matter. The same inputs give the same effects, byte for byte, so every run can be
// replayed from its inputs.
//
// # What the host must do
//
// In each iteration of its event loop the host steps the inputs, then InFlush, and performs
// the effects:
//
//   - It persists Records as one batch, and steps InDurable(K) once the batch survives a crash.
//   - It sends Sends in order, those with After set only once that batch is durable.
//   - It executes Execs strictly in order, and reports each by InExecuted. Where
//     Exec.Checkpoint is set it also digests the state, and reports by InCheckpointReady.
//   - For Install it fetches the certified state from other replicas, verifies it, and reports
//     it by InStateInstalled.
//
// The host also authenticates. It steps a message with the sender that the channel proved,
// parsed, and with all its signatures verified, nested ones too.
//
// # Where the paper's sections are
//
//	Requests and their clients, 4.1    request.go, admission.go, relay.go, pending.go, clients.go, floodlimit.go
//	Pre-prepare, prepare, commit, 4.2  batch.go, flight.go, preprepare.go, prepare.go, commit.go, log.go
//	Execution; agreed time, 4.6        execute.go, proposaltime.go
//	The reply                          server/execution; Resend for stored results
//	Garbage collection, 4.3            checkpoint.go
//	View changes, 4.4                  viewchange.go, newview.go, views.go
//	The new view's content, TOCS fig.  decide.go
//	Timers; suspecting the primary     timer.go, suspicion.go, complaint.go
//	Replacing a slow primary           pace.go, allowance.go, pacerequests.go, accuse.go
//	Retransmission                     status.go, fetch.go, bodies.go, measure.go
//	State transfer                     catchup.go; the state itself is in server/execution
//	Quorums, f and M                   internal/protocol
//
// The papers keep the log in memory. What a crash needs is here:
//
//	What is synced before which vote   durable.go
//	Restart from the records           restore.go, restart.go
//	A disk that lost votes             amnesia.go, rejoin.go
//	The end of an epoch                epoch.go
//
// # What differs from the paper
//
// The primary's pre-prepare is only a proposal and its prepare an explicit vote, so the
// proposal need not wait for a sync. A replica accepts a batch that f+1 others prepared, whoever
// proposed it. It executes a batch on a quorum of commits, or if f+1 replicas report it as
// committed, without having to be prepared itself. A quorum is ceil((n+f+1)/2), which is 2f+1
// where n = 3f+1.
//
// View changes are signed, and each has the certificate of its sender's stable checkpoint: a
// proof, where the paper counts claims. Q is bounded by what a replica accepts (M digests at a
// number, beside those that new views chose), so nothing has to be forgotten. The primary can
// choose a batch without its body: f+1 senders pre-prepared it, and the others fetch it from
// them. A primary may give up its own view, and the others follow at once.
package consensus
