// Package op defines the operations and results of the etcd application, and their canonical encoding, which
// etcd-encoding.md specifies. It does not import etcd's API module, because the bytes that protobuf produces
// may change between releases of the library, whereas these bytes are replicated state.
//
// A caller builds an [Op], checks it with [Op.Validate], and sends the bytes of [Op.Encode] to the cluster. If
// [Op.ReadOnly] is true, the operation may be sent as a read, at the latest batch or at an earlier one. Every
// operation may also be ordered, with the same result. The caller decodes the answer with [DecodeResult], and must
// then handle three cases besides success and failure:
//
//   - The error [ErrAgain] means that the batch had no time left for the operation, which changed nothing. The
//     caller submits it again as a new request.
//   - The error [ErrUnfinished] means that the comparisons need more time, and that nothing has changed. The caller
//     calls [Op.Resume], and sends the operation again.
//   - A [Response] may hold only some of its pairs. [Response.NextPage] returns the read that fetches more.
//
// Decoded values refer to the bytes that they were decoded from.
package op

import "cmp"

// These limits are part of the application's rules. Changing one changes what execution computes. From
// rules_version 3 on, those on deleted and leased keys no longer apply, and [Op.Extended] lifts others.
const (
	// MaxTxnOps is etcd's limit on the length of the lists in a transaction. The longest list at each level of
	// nesting counts towards it.
	MaxTxnOps = 128
	// MaxTxnDepth is the number of levels to which transactions may be nested, including the outermost one.
	MaxTxnDepth = 16
	// MaxTxnEntries is the number of comparisons and requests that a transaction may have in all its branches.
	MaxTxnEntries = 8192
	// MaxDeletedKeys is the number of keys that one operation may delete. Any keys that it puts count towards this limit
	// too.
	MaxDeletedKeys = 10_000
	// MaxComparedKeys is the number of keys that the comparisons of one operation may examine.
	MaxComparedKeys = 20_000
	// MaxTouchedBytes is the total size of the keys and values that one operation may compare or write.
	MaxTouchedBytes = 8 << 20
	// MaxLeaseKeys is the number of keys that may be attached to one lease.
	MaxLeaseKeys = MaxDeletedKeys
	// MaxLeaseKeyBytes is the total size of the keys, without their values, that may be attached to one lease.
	MaxLeaseKeyBytes = 2 << 20
	// MaxExtendedEntries replaces MaxTxnOps and MaxTxnEntries in an extended operation. It is also the number of records
	// that one revision can have.
	MaxExtendedEntries = 1<<16 - 1
	// MaxOverlap is the number of keys that the deletions of a transaction may select although an earlier one has.
	MaxOverlap = 2_000_000
	// MaxRecordBytes lets an event with its previous value fit into a replica's queue of replies.
	MaxRecordBytes = 15 << 20
	// MaxRanked is the number of candidates that a sorted Range may have. The proxy sorts longer results itself.
	MaxRanked = 10_001
	// RunKeys is the maximum number of deleted keys that one record can stand for. An ordinary read of events stops
	// within a large deletion once it has this many, so one read shows whether a revision is large.
	// The value determines the replicated records, so changing it would make old logs replay to a different state.
	RunKeys = 1024
	// MinTTL is the minimum time to live of a lease, in seconds. A shorter TTL is raised to this value.
	MinTTL = 2
	// MaxTTL is the maximum time to live of a lease, in seconds.
	MaxTTL = 9_000_000_000
	// MaxSpans is the number of spans by which a read of events may filter.
	MaxSpans = 1024
	// MaxRaisedRevision is the highest revision that KindRaise may reach.
	MaxRaisedRevision = 1 << 46
)

// Kind says what an operation does.
type Kind uint8

// The kinds of operation. Each comment names the fields of [Op] that the kind uses, and those of [Result] that it
// sets besides Error and Revision.
const (
	// KindRequest executes Request, which is one of etcd's Range, Put, DeleteRange and Txn. It sets Response.
	KindRequest Kind = iota + 1
	// KindPage continues an incomplete response: it reads the range Request as of the position At. It sets Response. It
	// fails with ErrCompacted only once the data has been removed, which is some time after a compaction. The result's
	// Revision is 0, so that replicas agree on it while writes continue. See [Response.NextPage].
	KindPage
	// KindEvents reads events, starting at the cursor At. It returns those whose keys are in one of Spans, with the
	// previous pairs if PrevKV is set. It sets Events, Next, More and Compacted. A cursor in the future is valid, and
	// yields nothing. It fails with ErrCompacted only once events at the cursor have been removed, and then sets Compacted
	// to the first revision that can still be watched. To refuse a new watch below the compacted revision, as etcd does,
	// the caller must compare the watch's revision with Compacted.
	KindEvents
	// KindStatus reads the state of the store. It sets Compacted, Used, Limit and Full.
	KindStatus
	// KindCompact discards the history before Revision.
	KindCompact
	// KindRaise adds Revision, which must be positive, to the store's revision, and compacts the whole history. All
	// watches from earlier revisions end. It is meant for a cluster that was restored from a backup.
	KindRaise
	// KindGrant creates the lease with the id Lease, which must not be 0, for TTL seconds. It sets TTL.
	KindGrant
	// KindRevoke removes Lease and deletes its keys.
	KindRevoke
	// KindKeepAlive renews Lease. It sets TTL, which is 0 if the lease does not exist.
	KindKeepAlive
	// KindTimeToLive describes Lease. It sets TTL to the remaining seconds, or to -1 if the lease does not exist. It
	// also sets GrantedTTL and, if WithKeys is set, Keys. It fails with ErrLeaseFull if the keys do not fit into one
	// result. A Range can then select them by their lease.
	KindTimeToLive
	// KindLeases lists the ids of leases, in ascending order as unsigned numbers, starting from Lease. It sets Leases
	// and More. The next page starts at the last id plus one. From rules_version 3 on, a page that holds all leases
	// is in the order of their expiry.
	KindLeases
)

// An Op is one operation. Fields that its Kind does not use are not encoded.
type Op struct {
	Kind     Kind
	Request  Request
	At       Position
	Spans    []Span
	PrevKV   bool
	Revision int64
	Lease    int64
	TTL      int64
	WithKeys bool
	// LookAhead makes a read of events set [Result.Ahead]. Below rules_version 3, it fails with ErrMalformed.
	LookAhead bool
	// SentUS is the sender's time for a grant or a keep-alive, in microseconds since the Unix epoch, or 0. Below
	// rules_version 3, an operation that has one fails with ErrMalformed.
	SentUS int64
	// Extended selects the encoding that needs rules_version 3. It adds the Order and Lease of a Range, Compare.Checked
	// and Best. It also allows larger transactions, and lets a Range count its keys without visiting them. In a
	// read of events, it marks a bulk read; see [IsBulkRead].
	Extended bool
	// Long lets a replica continue an extended read by itself; see [ContinueRead]. A long read of KindRequest only
	// advances its comparisons, as of the latest revision at which one was checked, and ends with ErrUnfinished.
	Long bool
	// Short reduces a page, or a read of events, to a quarter of the usual size. It needs Extended, and cannot be
	// combined with Long. Only proxies of release 0.4 set it.
	Short bool
	// Best is the value of [Rest.Best] in the response that a page continues.
	Best []byte
}

// Resume makes o continue its comparisons where they stopped. r is its result, with the error ErrUnfinished.
func (o *Op) Resume(r *Result) {
	compares := o.Request.RangeCompares()
	for i := range min(len(compares), len(r.Checked)) {
		compares[i].Checked = r.Checked[i]
	}
}

// LooksUpLeases reports whether o only describes leases. It may then be sent as a read too, although replicas up to
// release 0.4 have it ordered.
func (o *Op) LooksUpLeases() bool { return o.Kind == KindTimeToLive || o.Kind == KindLeases }

// ReadOnly reports whether o only reads keys, events or the status, and so can be answered without being ordered.
func (o *Op) ReadOnly() bool {
	switch o.Kind {
	case KindRequest:
		return o.Request.readOnly()
	case KindPage, KindEvents, KindStatus:
		return true
	}
	return false
}

// A Position is a point in the history of the store: the moment just before change number Index, counted from 0, of
// the given revision. A read at a position sees all changes before it. As the cursor of a watch, a position names
// the next event, so a watch from revision r starts at Position{Revision: r}. Positions are valid at every replica.
type Position struct {
	Revision int64
	Index    uint16
}

// After returns the position that follows all changes of the given revision.
func After(revision int64) Position { return Position{Revision: revision + 1} }

// Compare returns -1 if p is before q, 0 if they are equal, and +1 if p is after q.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Revision, q.Revision), cmp.Compare(p.Index, q.Index))
}
