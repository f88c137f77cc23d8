package request

import (
	"cmp"
	"strings"

	"github.com/pbft-go/pbft/crypto"
)

// The kinds of acts (docs/audit.md). The words are part of the replicated state.
const (
	ActFounding = "founding" // the cluster's first settings
	ActStart    = "start"    // the settings when an existing cluster began to keep the trail
	ActStanding = "standing" // a grant that was in force at that time
	ActGrant    = "grant"
	ActRevoke   = "revoke"
	ActChange   = "change" // a change of the members, the administrators or the settings
	ActJoin     = "join"   // an added replica has got its vote
	ActSeal     = "seal"
	ActRestore  = "restore"

	// ActPresent stands in for ActStart while the rules in force keep no trail.
	ActPresent = "present"

	// These kinds change nobody's rights, so they appear only in the replicas' logs.
	ActPropose  = "propose"
	ActApprove  = "approve"
	ActWithdraw = "withdraw"
	ActReject   = "reject"
)

// Unknown stands for a value that was never recorded.
const Unknown = "(unknown)"

// An Act is an entry of the audit trail. audit.proto describes the fields.
type Act struct {
	Serial uint64
	Kind   string
	Batch  uint64
	TimeUS int64

	By, Holder string
	Approvals  []string
	Proposal   string

	Reason        string
	Organisations string // in the form of rules.Owners

	Client  string
	Changes []Difference
}

// A Difference holds a value before and after an act. A value that is not set is empty.
type Difference struct{ Name, Before, After string }

// Member returns the index of the replica or the key of the administrator that the difference concerns, if any.
func (d Difference) Member() string {
	if d.Name == "admin" {
		return cmp.Or(d.After, d.Before)
	}
	_, rest, _ := strings.Cut(d.Name, "nodes[")
	index, _, _ := strings.Cut(rest, "]")
	return index
}

// String describes the difference in one line. It does not escape the values.
func (d Difference) String() string {
	switch {
	case d.Before == "":
		return d.Name + ": " + d.After
	case d.After == "":
		return d.Name + ": " + d.Before + " -> (none)"
	case d.Before == d.After:
		return d.Name + ": " + d.After + " (unchanged)"
	}
	return d.Name + ": " + d.Before + " -> " + d.After
}

// Append appends the act in the encoding that is stored in the state, which omits the serial number.
func (a *Act) Append(b []byte) []byte {
	b = crypto.AppendU64(crypto.AppendU64(b, a.Batch), uint64(a.TimeUS))
	for _, s := range []string{a.Kind, a.By, a.Holder, strings.Join(a.Approvals, " "), a.Proposal, a.Client} {
		b = crypto.AppendString(b, s)
	}
	if a.Reason != "" || a.Organisations != "" { // They take the form of a change without a name.
		b = crypto.AppendString(crypto.AppendString(crypto.AppendString(b, ""), a.Reason), a.Organisations)
	}
	for _, d := range a.Changes {
		b = crypto.AppendString(crypto.AppendString(crypto.AppendString(b, d.Name), d.Before), d.After)
	}
	return b
}

// ReadAct decodes the output of Act.Append, which must come from a verified state.
func ReadAct(serial uint64, b []byte) Act {
	r := crypto.NewReader(b)
	text := func() string { return string(r.Bytes()) }
	a := Act{
		Serial: serial, Batch: r.U64(), TimeUS: int64(r.U64()), Kind: text(),
		By: text(), Holder: text(), Approvals: strings.Fields(text()), Proposal: text(), Client: text(),
	}

	for r.Len() > 0 && r.Err() == nil {
		if name := text(); name == "" {
			a.Reason = text()
			a.Organisations = text()
		} else {
			a.Changes = append(a.Changes, Difference{Name: name, Before: text(), After: text()})
		}
	}
	return a
}
