package request

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/phrase"
)

// Rights are what a client may do.
type Rights uint8

// Values of Rights.
const (
	RightSubmit  Rights = 1 << iota // submit operations; includes RightQuery
	RightRead                       // read everything; includes NarrowRights
	RightAdmin                      // grant and revoke rights
	RightQuery                      // read from the application
	RightEvents                     // follow the events
	RightHistory                    // read the requests and results of all clients
	RightMetrics                    // read the status and the metrics
	RightBackup                     // take backups of the state

	// NarrowRights are the parts of RightRead that can be granted alone from version 3 of the rules on.
	NarrowRights = RightQuery | RightEvents | RightHistory | RightMetrics | RightBackup

	// AnyRight holds all rights. A check for it accepts whoever has one.
	AnyRight = RightSubmit | RightRead | RightAdmin | NarrowRights
)

var rightNames = []string{"submit", "read", "admin", "query", "events", "history", "metrics", "backup"}

// Allows reports whether the granted rights include at least one of the needed ones.
func Allows(granted, needed Rights) bool {
	if granted&RightRead != 0 {
		granted |= NarrowRights
	}
	if granted&RightSubmit != 0 {
		granted |= RightQuery
	}
	return granted&needed != 0
}

// Missing returns the words that begin a refusal for lack of a right. If any of several rights would do, it names the
// first.
func Missing(needed Rights) string { return fmt.Sprintf(phrase.MissingRight, needed&-needed) }

// Lacks reports whether err is the cluster's refusal for lack of the given single right.
func Lacks(err error, right Rights) bool {
	return err != nil && strings.Contains(err.Error(), fmt.Sprintf(phrase.MissingRight, right))
}

// AlsoAdd returns the text of a refusal with one more right in the command at its end, if it has one. A call that needs
// two rights is refused for the first, and a command that added only that one would lead to a second refusal.
func AlsoAdd(refusal string, right Rights) string {
	const flag = " --rights "
	head, command, _ := strings.Cut(refusal, phrase.AddRight)
	grant, list, _ := strings.Cut(command, flag)
	rights, err := ParseRights(list)
	if err != nil || Allows(rights, right) {
		return refusal
	}
	return head + phrase.AddRight + grant + flag + (rights | right).String()
}

// LacksRightToRead reports whether err is the cluster's refusal for lack of a right that only allows reading.
func LacksRightToRead(err error) bool {
	for i := range rightNames {
		if right := Rights(1 << i); right&(RightRead|NarrowRights) != 0 && Lacks(err, right) {
			return true
		}
	}
	return false
}

// String lists the rights in the format of ParseRights.
func (r Rights) String() string {
	var names []string
	for i, name := range rightNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	if names == nil {
		return "none"
	}
	return strings.Join(names, ",")
}

// ParseRights parses a list such as submit,read.
func ParseRights(list string) (r Rights, err error) {
	for name := range strings.SplitSeq(list, ",") {
		found := false
		for i, known := range rightNames {
			if strings.EqualFold(strings.TrimSpace(name), known) {
				r |= 1 << i
				found = true
			}
		}
		if !found {
			return 0, fmt.Errorf("unknown right %q: the rights are %s", name, strings.Join(rightNames, ", "))
		}
	}
	return r, nil
}

// AdminClient is the client name under which administrative requests are submitted. MemberClient is reserved for the
// replicas.
const (
	AdminClient  = "admin"
	MemberClient = "member"
)

// MaxIDs is the maximum number of client ids per name.
const MaxIDs = 1 << 16

// Grant gives rights to the holder of a key, under a name. The rights apply to the client id that equals the name,
// and to all ids that start with the name followed by a slash.
type Grant struct {
	Name   string
	Key    [ed25519.PublicKeySize]byte
	Rights Rights // zero if the grant is revoked
	IDs    uint32 // the maximum number of client ids, including the name itself
}

// NameOf returns the name that a client id belongs to.
func NameOf[T ~string | ~[]byte](id T) T {
	for i := range len(id) {
		if id[i] == '/' {
			return id[:i]
		}
	}
	return id
}

// The operation codes. Every operation of KindConfig begins with one of these bytes.
const (
	opGrant  = 1
	opRevoke = 2
	opChange = 3

	opVersionedChange = 4
	opApprove         = 5
	opWithdraw        = 6
)

// AppendOp appends the operation that puts g into effect.
func (g *Grant) AppendOp(b []byte) []byte {
	if g.Rights == 0 {
		return crypto.AppendString(append(b, opRevoke), g.Name)
	}
	b = crypto.AppendString(append(b, opGrant), g.Name)
	b = append(b, g.Key[:]...)
	return crypto.AppendU32(append(b, byte(g.Rights)), g.IDs)
}

// ParseGrant decodes and validates a grant or a revocation. The set of operations that it accepts must not shrink;
// see ParseConfigOp.
func ParseGrant(op []byte) (g Grant, err error) {
	r := crypto.NewReader(op)
	kind := r.U8()
	g.Name = string(r.Bytes())
	if kind == opGrant {
		g.Key = r.Digest()
		g.Rights = Rights(r.U8())
		g.IDs = r.U32()
	}
	if err := r.Done(); err != nil {
		return g, fmt.Errorf("grant: %w", err)
	}

	switch {
	case kind != opGrant && kind != opRevoke:
		return g, fmt.Errorf("grant: unknown operation %d: it must be %d or %d", kind, opGrant, opRevoke)
	case CheckClient(g.Name) != nil:
		return g, fmt.Errorf("grant: %w", CheckClient(g.Name))
	case strings.Contains(g.Name, "/"):
		return g, fmt.Errorf("grant: the name %q must not contain a slash; a name already covers every client id that "+
			"consists of it, a slash and a suffix",
			g.Name)
	case g.Name == AdminClient && kind == opRevoke:
		return g, errors.New(`administrators have no grant to revoke: remove a key with "pbft member set admins=…"`)
	case g.Name == AdminClient || g.Name == MemberClient:
		return g, fmt.Errorf("grant: the name %q is reserved for the cluster itself: choose another one", g.Name)
	case kind == opRevoke:
		return g, nil
	case g.Rights == 0:
		return g, fmt.Errorf("grant to %q: the rights %d are not a combination of %s", g.Name, g.Rights, AnyRight)
	case g.IDs < 1 || g.IDs > MaxIDs:
		return g, fmt.Errorf("grant to %q: cannot grant %d client ids: the number must be between 1 and %d",
			g.Name, g.IDs, MaxIDs)
	}

	if err := crypto.CheckPublicKey(g.Key[:]); err != nil {
		return g, fmt.Errorf("grant to %q: the key is %w", g.Name, err)
	}
	return g, nil
}

// grantBytes is the number of bytes that Grant.Append appends.
const grantBytes = ed25519.PublicKeySize + 1 + 4

// Append appends the grant's key, rights and number of ids, as they are stored in the client table. That excludes
// NarrowRights.
func (g *Grant) Append(b []byte) []byte {
	return crypto.AppendU32(append(append(b, g.Key[:]...), byte(g.Rights&^NarrowRights)), g.IDs)
}

var errGrant = errors.New("grant: the stored grant is malformed")

// ReadGrant decodes the output of Grant.Append. It also validates the grant, because the state may come from a faulty
// replica.
func ReadGrant(name string, b []byte) (g Grant, err error) {
	if len(b) != grantBytes {
		return g, errGrant
	}

	r := crypto.NewReader(b)
	g.Name = name
	g.Key = r.Digest()
	g.Rights = Rights(r.U8())
	g.IDs = r.U32()

	if g.Rights&NarrowRights != 0 || g.IDs < 1 || g.IDs > MaxIDs ||
		(g.Rights != 0 && bytes.Equal(g.Key[:], make([]byte, len(g.Key)))) {
		return g, errGrant
	}
	return g, nil
}
