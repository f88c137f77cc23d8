// Package consensus implements PBFT (Castro and Liskov, OSDI '99 and TOCS 2002) as a pure state machine.
// Comments cite the specification, docs/internals/protocol.md, and use its notation (f, q, h, L, K, W, M, T)
// and its numbered state (S11) and records (R4). The mark [differs] flags a departure from the papers.
//
// [Replica.Step] takes an [Input] and appends what the host must do to [Effects]. It starts no goroutines, reads no
// clock, draws no random numbers, does no I/O, and never depends on map order. The same inputs produce the same
// effects, byte for byte, so any run can be replayed from its inputs.
//
// This package is an implementation detail of the replica, not a supported API.
//
// # What the host must do
//
// In each iteration of its event loop, the host steps the waiting inputs, then steps InFlush, and then performs the
// effects. Package driver does this for both the real replica and the simulator. The host must:
//
//   - Persist Records as one batch, and step InDurable with K once that batch would survive a crash.
//   - Send Sends in order, but hold back each one with After set until that batch of records is durable.
//   - Execute Execs strictly in order, and report each with InExecuted. Where Exec.Checkpoint is set, it must also
//     digest the state and report it with InCheckpointReady.
//   - Fetch and verify the certified state that Install names, and report it with InStateInstalled.
//   - Move its links to the new epoch when Epoch is set, and stop the replica when Halt is set.
//
// The host also authenticates messages. It steps each one fully parsed, with the sender that the channel proved,
// and only after verifying all its signatures, including nested ones.
//
// # Epochs
//
// Votes count only in the epoch in which they were cast, and members, keys and agreed settings change only between
// epochs (section 12). An ordered request fixes the epoch's last sequence number, its boundary, and the primary
// fills the log up to there. The certificate of the state at the boundary proves that the next epoch has begun. A
// replica records that proof and continues with an empty log, keeping its pending requests.
//
// # Restarting and rejoining
//
// A vote is sent only once its record is durable, so [Recovery] can restore every vote after a crash. Before a
// restarted or empty replica votes, it asks its peers which votes they have received from it (sections 5.5 and
// 5.6). If it turns out to have lost any, it becomes a learner, which executes batches but neither votes nor
// replies. Once a learner has caught up, it submits a request to rejoin. This starts a new epoch, in which its
// forgotten votes no longer matter.
//
// # Reads
//
// Unordered reads do not pass through the core (section 10). The core only provides a [ReadFloor]: the batch that
// the replica must have executed before it answers. The floor guarantees that matching answers from a quorum
// reflect every write that was acknowledged before the read began.
//
// # Flow control
//
// Each replica measures round trips and throughput, and uses them to keep overload from being mistaken for a fault
// (sections 4.1, 4.2 and 8.1). It refuses requests that would wait for about as long as the view-change timeout.
// The primary limits its bytes in flight and shares each batch fairly among the clients. Bulk data is resent only
// on evidence of loss, and within a budget. The measurements affect when messages are sent, but never safety.
//
// # Judging the primary
//
// A replica whose timer expires only accuses the primary, and keeps voting until a quorum does so too (section 7.2).
// Timeouts alone would let a faulty primary take almost a whole timeout for every batch, so the backups also time it,
// and compare it with the delays among themselves (section 8.2).
//
// # Files
//
// Start with replica.go, input.go and effect.go, which define the interface to the host, and with the message
// traces in testdata. The following files implement the papers; the numbers are sections of OSDI '99.
//
//	Requests and clients (4.1)           request.go, pending.go, clients.go, clientwindow.go, numbers.go
//	Pre-prepare, prepare, commit (4.2)   batch.go, preprepare.go, prepare.go, commit.go, log.go
//	Execution and agreed time (4.6)      execute.go, proposaltime.go, wake.go; replies are built in server/execution
//	Clocks that were set back (4.6)      correction.go
//	Garbage collection (4.3)             checkpoint.go, fill.go
//	View changes (4.4)                   viewchange.go, newview.go, views.go
//	Deciding a new view (TOCS figure 4)  decide.go
//	Timers and suspicion                 timer.go, timeout.go, suspicion.go, presence.go, accuse.go, complaint.go
//	Retransmission                       status.go, fetch.go, bodies.go
//	State transfer                       catchup.go; the transfer itself is in server/execution
//	Quorums, f and M                     internal/protocol
//
// The remaining files implement this protocol's additions, and support the host and the tests.
//
//	Syncing records before votes         durable.go
//	The early commit                     commit.go, lazycommit.go
//	Restarting from the records          restore.go, restore_window.go, restart.go
//	Lost votes and rejoining             amnesia.go, rejoin.go
//	Detecting a wrong state              audit.go, survivor.go
//	Epochs and members                   epoch.go, members.go
//	Reads                                read.go
//	Flow control                         admission.go, cost.go, flight.go, relay.go
//	Measurements                         measure.go, roundtrip.go; the estimators are in internal/replica/flow
//	The pace check                       pace.go, allowance.go
//	Configuration, checks and traces     config.go, assert.go, invariants.go, describe.go
//
// Section 14 lists the differences from the papers.
package consensus
