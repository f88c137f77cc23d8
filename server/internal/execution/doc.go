// Package execution executes ordered batches, running each request exactly once. It keeps the results for clients that
// retry, a history of the executed batches, and a digest of the whole state. It also saves that state to disk and
// transfers it between replicas.
//
// Start with [Engine], which describes the goroutine rules and the invariants. The application's keys and values
// are stored by package merkle. Package clienttable makes execution exactly-once and holds the clients' grants and
// the administrators' proposals.
//
// # Files
//
// Executing batches:
//
//	engine.go, engine_*.go  Engine and its configuration
//	execute.go              the steps of executing one batch
//	app_state.go            the state as the application sees it
//	app_changes.go          noting what it writes
//	app_notes.go            the buffer that holds those notes
//	app_host.go             what only programs can ask, such as the caller's organisation
//	timers.go               firing the application's timers
//	timers_cost.go          measuring what they use
//	clock.go                keeping the agreed time running after the clocks have been set back
//	checkpoint.go           checkpoints, which are digested incrementally
//	history.go              the executed batches, for logs, dumps and lagging peers
//	history_outputs.go      the results and events that the history keeps
//	history_records.go      the links to the history tree, and the history as others read it
//	history_feed.go         pages of the log, of events and of changes, for clients that follow them
//	history_select.go       which of those entries a follower wants, and may see
//	history_writes.go       where the history has the writes of a batch, and their authors
//	history_search.go       the search for the writes of one key
//	history_cursors.go      whether a follower's position belongs to this history
//	history_seals.go        the list of seals, and the fingerprint of a batch's events
//	history_programs.go     the sources of the programs that executed those batches
//	query.go                queries about the state
//	read.go                 read-only operations that bypass ordering
//	read_entries.go         the entries as of a recent batch, for mirrors
//	receipt.go              the content of receipts
//	clients.go              queries about the client table
//	keys.go                 idempotency keys
//	keys_retention.go       who may set a name's retention for them
//	cost.go                 the time that each name's requests take
//
// Administration:
//
//	admin_rights.go         grants and revocations, and those by holders of the admin right
//	admin_spaces.go         the writers and quotas of key prefixes
//	admin_own_spaces.go     the spaces of the organisations
//	admin_enforcement.go    refusing spaces that the application would ignore
//	admin_programs.go       the approval and activation of programs
//	admin_trial.go          trying the upgrade of a program before it is proposed
//	admin_change.go         changes to the members and settings
//	admin_organisations.go  the organisations that clients belong to
//	admin_own.go            the clients that an organisation manages without votes
//	admin_names.go          what is remembered about a name besides its grant
//	admin_endings.go        why the ending of a name has only one owner
//	admin_shares.go         the organisations' shares of the client ids
//	admin_proposals.go      changes that need several approvals
//	admin_rehearse.go       dry runs of administrative operations
//	capacity.go             how close the state is to its limits
//	admin_epochs.go         the current and the next epoch, and requests to rejoin
//	admin_versions.go       the agreed versions of the rules and of the application
//	audit_trail.go          how the audit trail is stored and read
//	audit_describe.go       the values before and after an act
//	audit_allowance.go      the limit on what holders of the admin right add to the trail
//
// Persistence, which saves the state of some checkpoints incrementally:
//
//	disk_persist.go         when to save, and when a checkpoint vote must wait for a save
//	disk_save.go            the steps of one save
//	disk_savepieces.go      writing buckets, clients and batches
//	disk_layout.go          the format on disk
//	disk_rows.go            the application's state as a circular log
//	disk_load.go            starting from the saved state
//	disk_copy.go            starting from a state that somebody else has saved
//	disk_loadrows.go        reading the circular log on several cores
//	disk_mergerows.go       combining the rows of a bucket
//	disk_archive.go         the history on disk
//	disk_spill.go           dropping from memory the batch bodies that the write-ahead log holds
//	disk_trim.go            limiting the size of the history on disk
//	disk_inventory.go       which parts of the history are on disk
//	refill.go, refill_*.go  the protocol by which replicas copy missing history from each other
//	disk_scrub.go           finding damage in the history
//	disk_withdraw.go        withholding the batches that contradict the history tree
//	disk_refill.go          fetching missing batches from other replicas
//	disk_intake.go          saving those batches, and the history of a backup
//
// State transfer, which brings a lagging replica up to date:
//
//	transfer_search.go      choosing a state and its sources
//	transfer_requests.go    sending requests, and handling slow or faulty sources
//	transfer_timeouts.go    timeouts
//	transfer_local.go       what the replica already has and need not fetch
//	transfer_receive.go     handling answers
//	transfer_digests.go     fetching and verifying the digests
//	transfer_piece.go       encoding and verifying the history's frontier
//	transfer_difference.go  sending only what the peer lacks
//	transfer_install.go     replacing the replica's state
//	transfer_discard.go     replacing a state that is up to date but wrong
//	transfer_resume.go      keeping fetched pieces across a restart
//	transfer_serve.go       serving other replicas
//	transfer_leases.go      retaining the checkpoints that other replicas are fetching
//
// Backups, which also consist of the state of a checkpoint:
//
//	backup_read.go          reading a checkpoint piece by piece
//	backup_verify.go        verifying the pieces
//	backup_adopt.go         starting a new cluster from the pieces
//	backup_convert.go       turning an adopted store into a program's state
//	rollback.go             what a restore, or a seal that may lose writes, changes in the state
package execution
