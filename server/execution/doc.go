// Package execution executes ordered batches: each request exactly once. It keeps the results
// for clients that ask again, the batches in a history, and the state under a digest.
//
// Engine.Execute is deterministic: the same batches give the same state, results and digests
// at all replicas. An Engine belongs to one goroutine.
//
// # Where to read what
//
//	Engine, its configuration                engine.go
//	A batch on its way through execution     execute.go
//	Exactly once: the client table           clienttable.go, client.go, page.go
//	Its digest and its copies                clientdigest.go
//	What each client may do                  grants.go, admins.go
//	Changes that need several approvals      proposals.go, register.go
//	Checkpoints, digested in pieces          checkpoint.go
//	Executed batches: log, dump, late peers  history.go
//	Queries and the results for them         query.go
//
// The application's state itself is in package merkle.
//
// Persistence saves the state of a checkpoint now and then, in pieces:
//
//	When to save, when a vote must wait      persist.go
//	What a save writes                       save.go, savepieces.go
//	Where it is on disk                      layout.go
//	The history on disk                      archive.go, trim.go
//	Damaged batches of it                    damage.go, refill.go
//	Start from the saved state               load.go
//
// State transfer brings a lagging replica the state of others:
//
//	Which state, from whom                   search.go
//	Requests, late and faulty sources        transfer.go
//	What is here already                     own.go
//	Answers                                  receive.go, digests.go, piece.go
//	Only what differs travels                difference.go
//	The replica's state is replaced          install.go
//	Also if it is ahead, but wrong           discard.go
//	What was fetched survives a restart      progress.go
//	The side that serves                     serve.go
//
// A backup is the state of a checkpoint, too:
//
//	The side that reads it                   reading.go
//	Who gets it checks it                    piececheck.go
//	A new cluster begins with it             adopt.go
package execution
