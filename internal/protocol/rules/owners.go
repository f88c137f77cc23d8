package rules

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

const (
	// OrganisationsSince is the first version of the rules with organisations, reasons and rejections.
	OrganisationsSince = 3

	// OrganisationsName is the name of the setting that holds the Owners.
	OrganisationsName = "organisations"

	// Nobody stands in for the organisation of a client that deliberately has none.
	Nobody = "none"
)

// These texts are part of version 3, and must never change.
const (
	NamesTooEarly   Text = "organisations, reasons and rejections need \"pbft member set rules_version=3\" first"
	NoOrganisation  Text = "there is no organisation %q"
	Rejected        Text = "rejected by %d of the %d administrators that it takes to close the proposal"
	AlreadyRejected Text = "proposal %s was rejected"
	AlreadyApproved Text = "you have approved proposal %s, and an approval cannot be taken back"

	badOwners  Text = "organisations must list only current replicas and administrators, once each and in canonical order"
	badOwner   Text = "a name must have 1 to 32 lower-case letters, digits and hyphens, and begin with a letter, got %q"
	lookAlikes Text = "the name %q could be mistaken for %q: choose another one"
)

// Owners maps members to the names of their organisations. A replica is identified by its index, so that it keeps its
// name when its key or its address changes. An administrator is identified by its key.
type Owners map[string]string

// ParseOwners parses entries of the form NAME=MEMBER,MEMBER that are separated by spaces. It does not validate them.
func ParseOwners(text string) Owners {
	o := Owners{}
	for entry := range strings.FieldsFuncSeq(text, unicode15.IsSpace) {
		name, members, _ := strings.Cut(entry, "=")
		for member := range strings.SplitSeq(members, ",") {
			o[member] = name
		}
	}
	return o
}

// OwnersOf returns the owners in settings that a cluster has accepted.
func OwnersOf(settings []byte) Owners { return ParseOwners(ValuesOf(settings)[OrganisationsName]) }

// String returns the canonical form of the setting.
func (o Owners) String() string {
	entries := o.Names()
	for i, name := range entries {
		entries[i] += "=" + strings.Join(o.Members(name), ",")
	}
	return strings.Join(entries, " ")
}

// Names returns the sorted names of the organisations.
func (o Owners) Names() []string { return slices.Compact(slices.Sorted(maps.Values(o))) }

// Has reports whether an organisation has any member.
func (o Owners) Has(name string) bool { return slices.Contains(o.Names(), name) }

// Members returns the sorted members of an organisation.
func (o Owners) Members(name string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o)), func(member string) bool { return o[member] != name })
}

// Label returns a member, followed by its organisation in parentheses if it has one.
func (o Owners) Label(member string) string {
	if o[member] == "" {
		return member
	}
	return fmt.Sprintf("%s (%s)", member, o[member])
}

// Replica returns a phrase such as "replica 2 (east)".
func (o Owners) Replica(i int) string { return "replica " + o.Label(strconv.Itoa(i)) }

// Owners returns the owners of those replicas and administrators that the settings have.
func (s *Settings) Owners() Owners {
	o := ParseOwners(s.Organisations)
	maps.DeleteFunc(o, func(member, _ string) bool {
		i, _ := strconv.Atoi(member)
		isReplica := strconv.Itoa(i) == member && i >= 0 && i < len(s.Nodes) && !s.Nodes[i].Removed
		return !isReplica && !slices.Contains(s.Admins, member)
	})
	return o
}

func (s *Settings) checkOwners() error {
	o := s.Owners()
	if o.String() != s.Organisations {
		return badOwners.Err()
	}
	return o.Check()
}

var (
	organisationName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)

	// Two names look alike if they are equal after both replacements.
	similarLetters = strings.NewReplacer("-", "", "0", "o", "1", "l", "i", "l", "5", "s")
	similarPairs   = strings.NewReplacer("m", "rn", "w", "vv", "d", "cl")
)

func shapeOf(name string) string { return similarPairs.Replace(similarLetters.Replace(name)) }

// CheckNames returns an error unless the names are valid, and can be told apart from each other and from the words that
// the programs print in place of a name.
func CheckNames(names ...string) error {
	seen := map[string]string{}
	for _, name := range append([]string{Nobody, "you", "yours"}, names...) {
		shape := shapeOf(name)
		switch {
		case !organisationName.MatchString(name):
			return badOwner.Err(shorten(name))
		case seen[shape] != "":
			return lookAlikes.Err(name, seen[shape])
		}
		seen[shape] = name
	}
	return nil
}

// RefuseOwners returns the error with which versions 1 and 2 refuse settings that name organisations, and nil for all
// other settings. Old logs may hold such a change.
func RefuseOwners(settings []byte) (err error) {
	if values := ValuesOf(settings); hasVersions(values) && values[OrganisationsName] != "" {
		_, err = (&strictReader{rest: values}).settings()
	}
	return err
}
