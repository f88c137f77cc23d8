// Package consensus contains PBFT (Castro and Liskov, OSDI '99 and TOCS 2002) as a pure state machine. Comments cite
// the specification, docs/internals/protocol.md, and use its notation (f, q, h, L, K, W, M, T) and its numbered state
// (S11) and records (R4). The mark [differs] flags a departure from the papers.
//
// [Replica.Step] takes an [Input] and appends what the host must do to [Effects]. It starts no goroutines, reads no
// clock, draws no random numbers, does no I/O, and never depends on map order. The same inputs produce the same
// effects, byte for byte, so any run can be replayed from its inputs.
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
// Unordered reads do not pass through the core (section 10). The core provides a [ReadFloor]: the batch that
// the replica must have executed before it answers. The floor guarantees that matching answers from a quorum
// reflect every write that was acknowledged before the read began. If a faulty primary puts the floor out of reach, the
// core has a barrier ordered, which gives the same guarantee.
//
// # Flow control
//
// Each replica measures round trips and throughput, and uses them to keep overload from being mistaken for a fault
// (sections 4.1, 4.2 and 8.1). It refuses requests that would wait for about as long as the view-change timeout.
// The primary limits its bytes in flight and shares each batch fairly among the clients. Bulk data is normally resent
// only if it seems to be lost, and within a budget. The measurements affect when messages are sent, but never safety.
//
// # Judging the primary
//
// A replica whose timer expires only accuses the primary, and keeps voting until a quorum does so too (section 7.2).
// Timeouts alone would let a faulty primary take almost a whole timeout for every batch, so the backups also time the
// requests that they are waiting for (section 8.2).
//
// # Files
//
// The files without a prefix hold what all the others share. Start with replica.go, input.go and effect.go, which
// define the interface to the host, and with the message traces in testdata. The configuration is in config.go, the
// checks are in assert.go and invariants.go, and describe.go writes the traces.
//
// The prefix "paper" marks classic PBFT. The numbers are sections of OSDI '99.
//
//	Requests (4.1)                       paper_request.go, paper_pending.go, paper_numbers.go
//	Clients (4.1)                        paper_clients.go, paper_clientwindow.go
//	Pre-prepare, prepare, commit (4.2)   paper_preprepare.go, paper_prepare.go, paper_commit.go, paper_log.go
//	Batches                              paper_batch.go
//	Execution and agreed time (4.6)      paper_execute.go, paper_proposaltime.go; package execution builds the replies
//	Garbage collection (4.3)             paper_checkpoint.go
//	View changes (4.4)                   paper_viewchange.go, paper_newview.go, paper_views.go
//	Deciding a new view (TOCS figure 4)  paper_decide.go
//	Timers (4.5.2)                       paper_timer.go, paper_timeout.go
//	Read-only requests (5.1)             paper_read.go
//	Retransmission                       paper_status.go, paper_fetch.go, paper_bodies.go
//	State transfer                       paper_catchup.go; the transfer itself is in server/internal/execution
//	Quorums, f and M                     internal/protocol
//
// The prefix "ext" marks this protocol's extensions.
//
//	Syncing records before votes         ext_durable.go
//	The early commit                     ext_lazycommit.go; the rule itself is in paper_commit.go
//	Restarting from the records          ext_restore.go, ext_restore_window.go, ext_restart.go
//	Lost votes and rejoining             ext_amnesia.go, ext_rejoin.go
//	Detecting a wrong state              ext_audit.go, ext_survivor.go
//	Epochs and members                   ext_epoch.go, ext_members.go
//	Suspecting and accusing the primary  ext_suspicion.go, ext_presence.go, ext_accuse.go, ext_complaint.go
//	The pace check                       ext_pace.go, ext_pace_work.go, ext_pace_lag.go, ext_allowance.go
//	Its witnesses and its message        ext_pace_witness.go, ext_pace_message.go
//	The check of the primary's turns     ext_pace_turns.go, ext_pace_order.go
//	The application's timers             ext_wake.go, ext_wake_turns.go
//	Low disks                            ext_disks.go
//	Clocks that were set back            ext_correction.go
//	Barriers for reads                   ext_barrier.go
//	Checkpoints on demand                ext_fill.go
//	Stopping on a common batch           ext_stop.go
//	Noticing that nothing is executed    ext_stall.go
//
// The prefix "flow" marks flow control.
//
//	Admitting and relaying requests      flow_admission.go, flow_relay.go, flow_members.go
//	Limiting the primary's batches       flow_cost.go, flow_flight.go
//	The order within an owner's queue    flow_order.go
//	Groups that have no effect           flow_futile.go
//	Measurements                         flow_measure.go, flow_roundtrip.go; package flow has the estimators
//
// Section 14 lists the differences from the papers.
package consensus
