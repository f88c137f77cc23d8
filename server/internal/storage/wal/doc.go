// Package wal keeps the write-ahead log of a replica, which holds its votes and the bodies of the batches that it voted
// for. Append writes records, and the next Open returns them in the same order. Section 5 of docs/internals/protocol.md
// explains why no vote may be lost, and docs/internals/log-format.md describes the format.
//
// # Guarantees
//
// After a crash, the log contains only whole appends, in order and without gaps: every append that returned,
// and possibly the one that was in progress. Each append is a single frame, stored with a single synced write
// of whole blocks that no later write changes. Frame k carries the counter k and a hash of frame k-1, and is
// written only once frame k-1 is durable.
//
// If frame k+1 is invalid, there are two cases. If no later frame exists, the crash interrupted its write.
// Append cannot have returned, so the frame is dropped. If a later frame does exist, frame k+1 was once durable
// and the log is damaged. Open then returns a CorruptError, and the replica must not continue.
//
// The records that Open reads are durable by the time it returns. A process that is killed during a write may
// leave a frame that is readable but was never synced, so Open rewrites the last frame.
//
// # Limits
//
// If a device loses writes that it reported as synced, the log ends early but looks valid. The same is true of an old
// copy of the directory. A missing clean-shutdown marker proves nothing, because a crash does not leave a marker
// either. However, the other replicas remember this replica's votes, and send them to it when it returns.
//
// # Segments
//
// The log consists of segment files, normally of equal size. Segments are preallocated and reused: a segment is
// already full of zeros or old frames when it is started, so syncing a frame does not have to update the file
// system's metadata. The exception is a log that is filling up with large bodies. The blocks of its new segments are
// only reserved, to avoid writing every byte twice.
//
// Release recycles the oldest segments. Live records, such as the one for the current view, are copied to the start of
// every segment. A record about a sequence number keeps its segment from being recycled until that number is released.
//
// # Files
//
//	log.go      Log, its options, and Append
//	open.go     Open, which finds the segments and prepares the log for appending
//	scan.go     reading and verifying the log, and finding its end
//	salvage.go  reading what is left of a damaged log
//	segment.go  starting, preallocating, releasing and recycling segments
//	frame.go    the frame format
//	record.go   the record format and its consistency checks
//	signed.go   the encoding of signed messages within records
//	live.go     the live records
//	bodies.go   the index through which the history reads batch bodies
//	errors.go   errors, and the failed state of a Log
package wal
