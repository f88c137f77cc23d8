package config

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

var update = flag.Bool("update", false, "write the table of keys into docs/reference/configuration.md")

const (
	referenceName  = "../../../docs/reference/configuration.md"
	referenceBegin = "<!-- keys: go test ./internal/cluster/config -update -->\n"
	referenceEnd   = "<!-- end of keys -->\n"
)

// referenceRow matches a row of a table of keys; the last cell is the key's meaning.
var referenceRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|.*\\| (.*) \\|$")

// TestTheReferenceHasEveryKey compares the table in docs/reference/configuration.md with the table of keys. Each key's
// description must begin with its note. Any further sentences are written by hand, and -update preserves them.
func TestTheReferenceHasEveryKey(t *testing.T) {
	text, err := os.ReadFile(referenceName)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(text), referenceBegin)
	table, tail, ends := strings.Cut(rest, referenceEnd)
	if !begins || !ends {
		t.Fatalf("%s needs a table between %q and %q", referenceName, referenceBegin, referenceEnd)
	}
	want := referenceTable(parse(t, nodesOnly(4)), table)
	switch {
	case table == want:
	case *update:
		if err := os.WriteFile(referenceName, []byte(head+referenceBegin+want+referenceEnd+tail), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s differs from the keys of this package: "+
			"run go test ./internal/cluster/config -update\ngot:\n%s\nwant:\n%s",
			referenceName, table, want)
	}

	others := map[string]bool{}
	for _, row := range referenceRow.FindAllStringSubmatch(head+tail, -1) {
		others[row[1]] = true
	}
	for _, name := range []string{keyNodes, keyClients, keyClusterID, keyFormerIDs, keyReplyHosts, keyPublicHosts,
		keyAdmins, keyEpoch, keySealed} {
		if !others[name] {
			t.Errorf("%s does not describe the key %s", referenceName, name)
		}
		delete(others, name)
	}
	for name := range others {
		t.Errorf("%s lists %s, which is not a key with several values", referenceName, name)
	}
}

// referenceTable returns the table for the defaults in c, keeping the hand-written sentences of the old table.
func referenceTable(c *Config, old string) string {
	explained := map[string]string{}
	for _, row := range referenceRow.FindAllStringSubmatch(old, -1) {
		if _, more, ok := strings.Cut(row[2], ". "); ok {
			explained[row[1]] = ". " + more
		}
	}
	var b strings.Builder
	b.WriteString("| key | default | allowed | agreed | meaning |\n| --- | --- | --- | --- | --- |\n")
	for _, k := range keysOf(c) {
		agreed := "no"
		if k.agreed {
			agreed = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s%s |\n",
			k.name, k.kind.text(), allowedText(k.kind), agreed, k.note, explained[k.name])
	}
	return b.String()
}

// allowedText describes the values that a kind accepts.
func allowedText(k kind) string {
	switch k := k.(type) {
	case integer:
		if k.step > 1 {
			return fmt.Sprintf("%d to %d, in steps of %d", k.low, k.high, k.step)
		}
		return fmt.Sprintf("%d to %d", k.low, k.high)
	case size:
		return bytesText(k.low) + " to " + bytesText(k.high)
	case sizeOrAll:
		return allowedText(k.size) + ", or " + allWord
	case sizeOrOff:
		return allowedText(k.size) + ", or " + rules.OwnSpacesOff
	case seconds:
		return fmt.Sprintf("%v to %v", k.low.Seconds(), k.high.Seconds())
	case retention:
		return fmt.Sprintf("%v to %.0f", rules.MinKeyRetention.Seconds(), rules.MaxKeyRetention.Seconds())
	case percent:
		return fmt.Sprintf("%v to %v", k.low, k.high)
	case choice:
		return strings.Join(k.allowed, ", ")
	case optOut:
		return "on, off"
	case version:
		return fmt.Sprintf("0 to %d", rules.MaxVersion)
	case name:
		return "a name"
	case owners:
		return "entries NAME=INDEX,KEY"
	case path:
		return "a directory"
	case address:
		return "a host name or an IP address"
	}
	panic(fmt.Sprintf("no text for %T", k))
}
