package tenancy

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// settingsOf returns the settings of a store of 1,000 KiB. owners has entries NAME=KEY, and more has further names and
// values, which take precedence.
func settingsOf(owners string, more ...string) []byte {
	values := map[string]string{
		"rules_version": "10", "state_machine": "kv", "max_state_bytes": "1000 KiB", "own_spaces": "100 KiB",
		"organisations": owners,
	}
	for key := range rules.ParseOwners(owners) {
		values[fmt.Sprintf("admins[%s]", key)] = key
	}
	for i := 0; i < len(more); i += 2 {
		values[more[i]] = more[i+1]
	}

	b := crypto.AppendU32(nil, uint32(len(values)))
	for name, value := range values {
		b = crypto.AppendString(crypto.AppendString(b, name), value)
	}
	return b
}

// show lists the prefix, the writers and the quota in KiB of each space, after a round trip through its system entry.
func show(t *testing.T, list statemachine.Spaces) string {
	t.Helper()
	var all []string
	for _, s := range list {
		stored, err := Decode(Encode(s))
		if err != nil || !reflect.DeepEqual(stored, s) {
			t.Fatalf("%+v is read back as %+v, %v", s, stored, err)
		}
		all = append(all, fmt.Sprintf("%s %s %d", s.Prefix, strings.Join(OpOf(s).Writers, ","), s.Quota>>10))
	}
	return strings.Join(all, "; ")
}

func spaceOf(prefix string, kib int, writers ...string) statemachine.Space {
	return SpaceOf(&request.Space{Prefix: prefix, Writers: writers, Quota: kib << 10}, rules.OwnSpacesSince)
}

func TestOnlyAnEmptyStoreBeginsWithSpaces(t *testing.T) {
	for _, test := range []struct {
		more []string
		want string
	}{
		{nil, "north-east/ @north-east 100; north/ @north 100"},
		{[]string{"own_spaces", "1 GiB"}, "north-east/ @north-east 500; north/ @north 500"},
		{[]string{"own_spaces", "1 GiB", "state_machine", "etcd"}, "north-east/ @north-east 187; north/ @north 187"},
		{[]string{"own_spaces", ""}, ""},
		{[]string{"epoch", "1"}, ""},
		{[]string{"state_machine", "log"}, ""},
		{[]string{"state_machine", "program"}, ""},
	} {
		if got := show(t, First(settingsOf("north=N north-east=E", test.more...))); got != test.want {
			t.Errorf("with %q, the first spaces are %q, want %q", test.more, got, test.want)
		}
	}
}

func TestAnEndingAdmitsOnlyItsOwnClients(t *testing.T) {
	list := statemachine.Spaces{spaceOf("n/", 1, "@north"), spaceOf("r/", 1, Nobody)}
	for client, want := range map[string]bool{
		"erp@north": true, "erp@south@north": true, "north": false, "erp@north-east": false, "erp@north@south": false,
		"erp@North": false, "erp@xnorth": false, "admin": false, "": false, "@none": false, "erp@none": false,
	} {
		if own, closed := list.Allows(client, []byte("n/k")), list.Allows(client, []byte("r/k")); own != want || closed {
			t.Errorf("%q may write: %t in north's space, and %t in a read-only one", client, own, closed)
		}
	}
}

func TestAWriterFromEarlierRulesStaysOneClient(t *testing.T) {
	op := &request.Space{Prefix: "n/", Writers: []string{"@north"}, Quota: 1}
	entry := Encode(SpaceOf(op, rules.OwnSpacesSince-1))
	if string(entry) != string(op.AppendOp(nil)) {
		t.Errorf("earlier rules store the space as %q, want its operation", entry)
	}
	if s, err := Decode(op.AppendOp(nil)); err != nil || s.Lists("erp@north") || !s.Lists("@north") {
		t.Errorf("the old space is read as %+v, %v; want only the client @north", s, err)
	}
}

func TestTheSpacesFollowTheOrganisations(t *testing.T) {
	const before = "north=N south=S"
	old := statemachine.Spaces{
		spaceOf("both/", 700, "@north", "@south", "auditor"), spaceOf("north/", 100, "@north"),
		spaceOf("south/", 50, "@south"),
	}
	used := Granted{"north": "north", "south": "south"}

	for name, test := range map[string]struct {
		after   []byte
		granted Granted
		want    string
	}{
		"newcomers share what is left": {settingsOf("east=E north=N south=S west=W yonder=Y"), used,
			"both/ @north,@south,auditor 700; east/ @east 100; north/ @north 100; south/ @south 50; west/ @west 50; " +
				"yonder/ @yonder 0"},
		"a newcomer without the setting": {settingsOf("east=E north=N south=S", "own_spaces", ""), used,
			"both/ @north,@south,auditor 700; north/ @north 100; south/ @south 50"},
		"a renaming": {settingsOf("nord=N south=S"), used,
			"both/ @nord,@north,@south,auditor 700; north/ @nord,@north 100; south/ @south 50"},
		"a renaming that frees the name": {settingsOf("nord=N south=S"), nil,
			"both/ @nord,@south,auditor 700; north/ @nord 100; south/ @south 50"},
		"a swap": {settingsOf("north=S south=N"), nil,
			"both/ @north,@south,auditor 700; north/ @south 100; south/ @north 50"},
		"a removal": {settingsOf("north=N"), used,
			"both/ @north,auditor 700; north/ @north 100; south/ @none 50"},
		"a new key": {settingsOf("north=N south=T"), used,
			"both/ @north,@south,auditor 700; north/ @north 100; south/ @south 50"},
		"no names": {settingsOf(""), used,
			"both/ @north,@south,auditor 700; north/ @north 100; south/ @south 50"},
	} {
		list, err := NewChange(settingsOf(before), test.after, test.granted).Apply(old)
		if got := show(t, list); got != test.want || err != nil {
			t.Errorf("%s: the spaces are\n%s (%v), want\n%s", name, got, err, test.want)
		}
	}
}

func TestAFormerEndingLeavesWithItsOrganisation(t *testing.T) {
	old := statemachine.Spaces{spaceOf("north/", 1, "@nord", "@north")}
	for after, want := range map[string]string{
		"norte=N south=S": "north/ @norte,@north 1",
		"south=S":         "north/ @none 1",
	} {
		list, _ := NewChange(settingsOf("nord=N south=S"), settingsOf(after), Granted{"north": "nord"}).Apply(old)
		if got := show(t, list); got != want {
			t.Errorf("with %s, the spaces are %q, want %q", after, got, want)
		}
	}
}

func TestJoiningNeverCreatesTheFirstSpace(t *testing.T) {
	list, err := NewChange(settingsOf("north=N"), settingsOf("east=E north=N"), nil).Apply(nil)
	if list != nil || err != nil {
		t.Errorf("the spaces are %+v, %v; want none", list, err)
	}
}

func TestANewcomerNeverTakesOverAnotherSpace(t *testing.T) {
	var full statemachine.Spaces
	for i := range rules.MaxSpaces {
		full = append(full, spaceOf(fmt.Sprintf("%03d/", i), 0, "a"))
	}

	for want, old := range map[string]statemachine.Spaces{
		`overlaps the space "east/"`:  {spaceOf("east/", 1, "@north")},
		`overlaps the space "east/a"`: {spaceOf("east/a", 1, "a")},
		`overlaps the space "e"`:      {spaceOf("e", 1, "a")},
		`already has 256 spaces`:      full,
	} {
		list, err := NewChange(settingsOf("north=N"), settingsOf("east=E north=N"), nil).Apply(old)
		if err == nil || !strings.Contains(err.Error(), want) || !reflect.DeepEqual(statemachine.Spaces(list), old) {
			t.Errorf("got %d spaces and %v, want the same spaces and %q", len(list), err, want)
		}
	}
}

func TestARenamingNeverExceedsTheLimitOnWriters(t *testing.T) {
	s := spaceOf("n/", 1, "@north")
	for i := range request.MaxWriters - 1 {
		s.Writers = append(s.Writers, fmt.Sprintf("w%02d", i))
	}

	change := NewChange(settingsOf("north=N"), settingsOf("nord=N"), Granted{"north": "north"})
	if got, want := show(t, statemachine.Spaces{change.Follow(s)}), show(t, statemachine.Spaces{s}); got != want {
		t.Errorf("the full space has become %s", got)
	}
}
