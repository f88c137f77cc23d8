// Package execution executes ordered batches, running each request exactly once. It keeps the results for clients
// that retry, a history of the executed batches, and a digest of the whole state. It also saves that state to disk
// and transfers it between replicas. The package is an implementation detail of the server, not a supported API.
//
// Start with [Engine], which describes the goroutine rules and the invariants. The application's keys and values
// are stored by package merkle.
//
// # Files
//
// Executing batches:
//
//	engine.go        Engine and its configuration
//	execute.go       the steps of executing one batch
//	checkpoint.go    checkpoints, which are digested incrementally
//	history.go       the executed batches, for logs, dumps and lagging peers
//	query.go         queries about the state, and the cache of recent results
//	read.go          read-only operations that bypass ordering
//	receipt.go       the content of receipts
//
// The client table, which makes execution exactly-once:
//
//	clienttable.go   the table, and eviction from it
//	client.go        one client's window of request numbers
//	page.go          the outcomes of 64 consecutive request numbers
//	clientdigest.go  the table's digest and its copy-on-write versions
//	pagehasher.go    hashing several pages at once
//	forgotten.go     which clients may have been evicted
//
// Administration:
//
//	grants.go        what each client is allowed to do
//	admins.go        what administrators and holders of the admin right are allowed to do
//	change.go        changes to the members and settings
//	proposals.go     changes that need several approvals
//	register.go      how proposals and quotas are stored in the client table
//	epochs.go        the current and the next epoch, and requests to rejoin
//	versions.go      the agreed versions of the rules and of the application
//
// Persistence, which saves the state of some checkpoints incrementally:
//
//	persist.go       when to save, and when a checkpoint vote must wait for a save
//	save.go          the steps of one save
//	savepieces.go    writing buckets, clients and batches
//	layout.go        the format on disk
//	load.go          starting from the saved state
//	archive.go       the history on disk
//	spill.go         dropping from memory the batch bodies that the write-ahead log holds
//	trim.go          limiting the size of the history on disk
//	damage.go        finding damaged batches in the history
//	refill.go        fetching damaged batches from other replicas
//
// State transfer, which brings a lagging replica up to date:
//
//	search.go        choosing a state and its sources
//	transfer.go      sending requests, and handling slow or faulty sources
//	patience.go      timeouts
//	own.go           what the replica already has and need not fetch
//	receive.go       handling answers
//	digests.go       fetching and verifying the digests
//	piece.go         encoding and verifying clients and the history's frontier
//	difference.go    sending only what the peer lacks
//	install.go       replacing the replica's state
//	discard.go       replacing a state that is up to date but wrong
//	progress.go      keeping fetched pieces across a restart
//	serve.go         serving other replicas
//
// Backups, which also consist of the state of a checkpoint:
//
//	reading.go       reading a checkpoint piece by piece
//	piececheck.go    verifying the pieces
//	adopt.go         starting a new cluster from the pieces
package execution
