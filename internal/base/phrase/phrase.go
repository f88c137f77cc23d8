// Package phrase lists the words that a program searches for in the text of another. They must never change, because
// the two programs may belong to different releases. The rest of a message can be reworded freely.
//
// Searching a text is the last resort. Within a process, use a typed error or a field, and between processes, a code or
// the details of a status. Package lint refuses a search for words that are not listed here, or among the frozen texts
// of package rules.
//
// A text from a replica may be a lie, so a phrase proves no more than the votes for the refusal that contains it.
package phrase

// Replicas and proxies send these. Released clients know no other signal for them, and released replicas send none.
const (
	// MissingRight begins a refusal for lack of the right that it names. The Go client, the commands and the proxies
	// search for it since 0.4, for example in order to read instead of submitting.
	MissingRight = "the %s right is missing"

	// AddRight begins the command at the end of such a refusal. The commands search for it since 0.12, and add the
	// options that find the configuration.
	AddRight = "; an administrator can add it with: pbft"

	// NoOrderedReads refuses a read that is to be ordered under old rules. The Go client searches for it since 0.8, and
	// then orders the read like a write.
	NoOrderedReads = "REQUEST_KIND_READ needs rules_version 7: see docs/upgrade.md"

	// KeysFull begins the refusal of a signed request for whose idempotency key there is no room. The libraries search
	// for it since 0.8, because a proxy passes on only the text. It is also the reason in the refusal's ErrorInfo.
	KeysFull = "IDEMPOTENCY_KEYS_FULL"

	// KeyChanged begins the advice to a client that has signed with another key than its name has. The proxies search
	// for it since 0.10, and give their callers other advice.
	KeyChanged = ": if its key has been changed"

	// RecoveryPage is in the status of a learner that advises a recovery, and must be in that of no other learner. The
	// diagnosis of a cluster searches for it since 0.6, and hides the advice once a quorum is back.
	RecoveryPage = "docs/recovery.md"

	// SpeaksTLS is a TLS port's answer to a caller without TLS. The Go client searches for it since 0.2, and says where
	// to find the replica's key.
	SpeaksTLS = "this port speaks TLS"
)

// Replicas put these verdicts into the result of an ordered read, after ReadPrefix. They are replicated state. The
// gateway and all three clients search for them since 0.8.
const (
	ReadPrefix      = "ERROR pbft read: "
	ReadWrites      = "the operation would write"
	ReadAgain       = "the batch is full"
	ReadUnsupported = "the application does not tell reads from writes"
)

// FailedRead is the result of a read at which the application has panicked. All three clients tell it from a stored
// value.
const FailedRead = "ERROR the application failed to answer this read"

// The application kv has these in its results, which are replicated state.
const (
	// BatchFull is the result of an operation whose values find no room in their batch. The Go client and the gateway
	// read again if they get it. The commands and the libraries tell it from a stored value by BatchFullBeginning.
	BatchFull          = BatchFullBeginning + "16777216 bytes already: ask again, under a new number"
	BatchFullBeginning = "ERROR the values of this batch have "

	// ListNeedsJSON is the result of a list in the text form whose page has a key with a space, which would be taken
	// for several keys. Package pbftkv and the libraries then ask again in the JSON form.
	ListNeedsJSON = `ERROR a key in this list contains a space: upgrade the client, ` +
		`or send {"op":"list","prefix":"PREFIX"}`

	// Step begins the refusal of one step of an atomic operation. All three clients' locks replace it with a name.
	Step = "ERROR steps[%d]"

	// TooManyExpiries is why version 8 of the rules refuses a key that expires. kvop.Remedy searches for it.
	TooManyExpiries = "too many keys are waiting to expire: their index may take only a quarter of " +
		"max_state_bytes; use shorter times, or have the administrators raise that setting"

	// TextCommands is in the refusal of an unknown command. Package pbftkv concludes that the rules have no list.
	TextCommands = "put K V"

	// One of these begins the result of the JSON form under rules that take it for text. kvop.Remedy and the libraries
	// search for them.
	NeedsKey       = "ERROR the command needs a key: put"
	UnknownCommand = "ERROR unknown command: put"
	LongKey        = "ERROR the key has "

	// Every version of the rules refuses with these a field that it does not have at all, or not for the given verb. The
	// libraries search for both since 0.9, and kvop.Remedy for the first, in order to advise an upgrade.
	UnknownField   = `ERROR field "%s": no operation`
	MisplacedField = `%s has no field "%s"`
)

// One release writes these into files, and another reads them.
const (
	// NoVoteYet begins a comment in pbft.yaml, which package config and the libraries read.
	NoVoteYet = "# no vote yet: "

	// DiskNote is a line of a replica's note about its disk, with its data directory and the mount point.
	DiskNote = "The data in %q is on the disk at %q.\n"

	// HaltNote tells a recovery how much of a halted replica's log to trust.
	HaltNote = "This replica halted after committing batch %d.\n"

	// RetiredNote tells a replica that has left its cluster that it has nothing more to hand over.
	RetiredNote = "This replica has no part in epoch %d, and the others know it.\n"

	// HadPasswords begins the comment in pbft.yaml that keeps proxies from serving imported data without passwords.
	HadPasswords = "# imported with passwords"
)

// Other people's packages have these in errors that have no type. Tests provoke the real errors, so they fail if an
// upgrade rewords one, and the phrase must then follow.
const (
	// GRPCTooLarge is in gRPC's refusal of a message. The Go client searches for it when it follows the history.
	GRPCTooLarge = "larger than max"

	// GRPCNoService and GRPCNoMethod begin gRPC's refusal of a call that the server does not know. The Go client
	// concludes that the replica is too old.
	GRPCNoService = "unknown service "
	GRPCNoMethod  = "unknown method "

	// GRPCDialling and GRPCHandshake precede the cause of a failed connection. Clients and replicas cut them off, and
	// suspect a wrong key if they find the second.
	GRPCDialling  = "Error while dialing: "
	GRPCHandshake = "authentication handshake failed: "

	// GRPCHungUp is a pattern for a connection that broke during the handshake. TLSRefused and TLSAbsent are the causes
	// that crypto/tls gives if the peer refuses our key, or has none. A replica tells its operator which it was.
	GRPCHungUp = GRPCHandshake + `(EOF|unexpected EOF|read |write |context )`
	TLSRefused = "remote error: tls: "
	TLSAbsent  = "first record does not look like a TLS handshake"

	// PebbleFile is a pattern for the number of a damaged file. The store of the state then traces the damage.
	PebbleFile = `\bfile (\d+)\b`

	// YAMLError is a pattern for the line and the cause of a syntax error, which package config reports in its own form.
	YAMLError = `(?s)^yaml: (?:line (\d+): )?(.*)$`
)
