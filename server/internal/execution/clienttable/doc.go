// Package clienttable implements the client table, which makes execution exactly-once (protocol.md section 4.7). For
// each client, it holds the request numbers that have been executed and their results. If clients have keys, it also
// holds their grants and the register of proposals.
//
// The table is replicated state. It is the same on all replicas and is part of every checkpoint, so nothing that it
// stores or hashes may change without a new version of the rules. Only the cache of results and the filter of evicted
// clients are local.
//
// A batch passes through the table in these steps:
//
//  1. If clients have keys, [Table.Authorize] says which groups to skip.
//  2. [Table.Open] returns the entry for each other group.
//  3. For each request, [Client.Admit] says whether to execute it, and [Client.MarkExecuted] uses up its number.
//  4. [Table.StoreResult] stores each result.
//  5. [Table.EndBatch] reports what has changed.
//
// At a checkpoint, [Table.BeginDigest] returns a [Version], from which peers, backups and saves read while later
// batches execute.
//
// A parameter named latest holds the agreed values of the most recently ordered epoch, which may not have begun yet.
//
// # Files
//
//	table.go        the table, and eviction from it
//	batch.go        the steps of one batch
//	client.go       one client's window of request numbers
//	page.go         the outcomes of 64 consecutive request numbers
//	retire.go       client ids that have been given back
//	query.go        queries
//	cache.go        recent results that the table has replaced by their digests
//	forgotten.go    which clients may have been evicted
//
//	grants.go       the index of the grants
//	authorize.go    which groups are executed
//	changegrant.go  making and revoking grants
//	holders.go      what holders of the admin right may grant
//	quotas.go       the quotas of client ids
//	register.go     how the register is stored
//	narrow.go       how the narrow rights are stored
//
//	digest.go       the incremental digest
//	pagehasher.go   hashing several pages at once
//	version.go      copy-on-write versions
//	piece.go        encoding and verifying a client
//	transfer.go     fetching only what a replica lacks
//	disk.go         saving and loading
package clienttable
