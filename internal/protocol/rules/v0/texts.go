package v0

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// A Text is the format of a result, or of a part of one. Its verbs are those of package fmt.
type Text string

func (t Text) with(args ...any) string { return unicode15.Format(string(t), args) }

func (t Text) err(args ...any) error { return errors.New(t.with(args...)) }

// The reasons for refusing a grant, a revocation or a change that later versions word differently.
const (
	NothingGranted    Text = "nothing is granted to %q"
	KeyTaken          Text = "the key belongs to %q: revoke that name, or make another key"
	TooManyIDs        Text = "%d client ids for %q are too many: all names together may have %d (max_clients), %d are left"
	ChangedMeanwhile  Text = "the configuration has changed meanwhile: look at it, and ask again"
	TooFewVotes       Text = "%d replicas with a vote would be left: at least 4 tolerate a fault, and a cluster of one cannot grow"
	FewerReplicas     Text = "%d replicas, there are %d: one that is removed keeps its number"
	ClientWindowFixed Text = "client_window is %d and cannot change, since the state depends on it"
	BatchBytesLowered Text = "max_batch_bytes is %d and can only rise while the cluster runs, since requests of that size may wait"
	MaxClientsInUse   Text = "max_clients would be %d, and %d are in use or reserved"
	BoundaryFixed     Text = "another epoch begins after batch %d, which is no multiple of the new ckpt_interval %d: ask again when it has begun"
	StateMachineFixed Text = "state_machine is %q and cannot change"
	ClientAuthFixed   Text = "client_auth is %q: to change it, stop the cluster and seal its state"
	EpochFixed        Text = "epoch is %d and changes by itself while the cluster runs"
)

// The reasons for refusing settings that are incomplete or not in canonical form.
const (
	badReplicas         Text = "replicas is %q, allowed are 1 to %d"
	valueNotCanonical   Text = "%s is %q, this program would have %q: run the version that wrote the directory"
	addressNotCanonical Text = "%s is %q, this program would have %q"
	unknownName         Text = "%s is unknown: run the version that wrote the directory"
)

// The lines of a list of problems, and their parts.
const (
	problemLine  Text = "agreed values: %s: %s"
	moreProblems Text = "agreed values: and %d problems more"
	valueIs      Text = "is %s, %s"
	defaultValue Text = "%s (default)"
	shortened    Text = "%s..."
)

// Problems with a single value.
const (
	badNumber      Text = "allowed is a whole number from %d to %d"
	badMultiple    Text = "allowed is a multiple of %d from %d to %d"
	badRange       Text = "allowed are %d to %d"
	notPlainDigits Text = "%s, in plain digits"
	badSize        Text = "allowed are %s to %s: a number of bytes, or one with KiB, MiB, GiB, KB, MB or GB behind it"
	ambiguousUnit  Text = "its unit may mean 1000 or 1024: write %s %siB or %s %sB"
	sizeOverflows  Text = "strconv.ParseInt: parsing %q: value out of range"
	badClientAuth  Text = "allowed is none or signature"
	badName        Text = "allowed is a name of 1 to 64 letters, digits, '_', '-' and '.', a letter first"
	badHost        Text = "allowed is a host name or an IP address, without port and brackets"
	anyHost        Text = "which others cannot dial: name an address of this host here, and %s under listen"
	zeroClusterID  Text = "allowed are 64 hexadecimal digits, not all zero"
)

// Problems with a public key.
const (
	privateKey      Text = "is a private key, which must not leave its file: put the public key here, and make a new key, since this one has been seen"
	sshKey          Text = "a key of SSH, need the line between BEGIN and END of a PEM file"
	keyNotBase64    Text = "not base64, need the line between BEGIN and END of an Ed25519 public key in PEM: 60 characters that begin with MCowBQYDK2VwAyEA"
	keyNotEd25519   Text = "%s, need an Ed25519 public key: 60 characters that begin with MCowBQYDK2VwAyEA"
	noKey           Text = "%d bytes that are no such key"
	rsaKey          Text = "an RSA key"
	ecdsaKey        Text = "an ECDSA key"
	x25519Key       Text = "an X25519 key"
	otherKey        Text = "another key"
	keyNotOnCurve   Text = "no public key: it is not on the curve"
	keyNotCanonical Text = "a key that is not in its canonical form: make a new one"
	keyOfSmallOrder Text = "a key of small order, for which anybody can sign: make a new one"
)

// Descriptions of odd characters. If an invalid value contains one, it is reported instead of the value's own
// problem.
const (
	holdsOddity     Text = "which holds %s"
	oddControl      Text = "a control character (U+%04X): delete it"
	oddReplacement  Text = "a character that is not in UTF-8: save the file as UTF-8"
	oddNoBreakSpace Text = "a no-break space (U+00A0): write a plain one"
	oddSpace        Text = "a space that is no plain one (U+%04X): write a plain one"
	oddInvisible    Text = "an invisible character (U+%04X): delete it"
	oddQuote        Text = `the typographic quote %c (U+%04X): write " or '`
	oddDash         Text = "the dash %c (U+%04X): write -"
	oddFullWidth    Text = "the full-width character %c (U+%04X): write %c"
)

// Problems with combinations of values.
const (
	noFaultTolerated Text = "%d replicas tolerate no faulty one, and any that stops would stop them all: n replicas tolerate (n-1)/3, so use 1 to try things out, or 4 to %d"
	portTwice        Text = "is %d, but %s is port %d on %s too: every port of a host may be used once"
	keyTwice         Text = "is that of %s too: every replica needs a key of its own"
	adminsUnused     Text = "has no meaning while client_auth is none: write client_auth: signature"
	needsReplicaKeys Text = "which needs replicas with keys: give every one under nodes its key"
	needsAdmins      Text = "which needs somebody who lets clients in: put a public key under admins"
	tooFewClients    Text = "must be at least %d with client_auth: signature, since %d are kept for admins"
	windowTooLong    Text = "makes a window of %d batches with window_checkpoints, %d: a view change among %d replicas describes at most %d, so the most allowed is %d"
	resultTooLarge   Text = "must be at most reply_bytes, %s"
	windowTooSmall   Text = "leaves %d bytes for each batch of two checkpoint intervals of %d batches, needs %s: allowed are %s and more"
)

// Problems with a multi-line value that YAML cannot read back; see multiline.go.
const (
	notYAML        Text = "agreed values: no valid YAML: %s"
	markdownFence  Text = "``` begins and ends code in Markdown and is no YAML: delete these lines"
	tabInIndent    Text = "column %d is a tab: YAML is indented by spaces only"
	bracketedIPv6  Text = "an address of IPv6 stands without brackets here"
	oddityInColumn Text = "column %d is %s"
)
