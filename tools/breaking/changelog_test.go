package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// changelogWith returns a changelog whose newest section has the given rows. Its other tables must be ignored.
func changelogWith(section, rows string) string {
	return "# Changelog\n\n## " + section + "\n\n### Upgrading from 1.1\n\n" + tableHeader + "\n| --- | --- |\n" + rows +
		"\n\n| metric | former name |\n| --- | --- |\n| `a` | `b` |\n\n" +
		"## 1.1\n\n" + tableHeader + "\n| --- | --- |\n| `config.Load` | Use `Read`. |\n"
}

func TestTheChangelogMustListExactlyTheBreaks(t *testing.T) {
	load := []breakage{{name: "config.Load", api: inGo}}
	submit := []breakage{{name: "Client.submit", api: "Python"}, {name: "Client.submit", api: "TypeScript"}}
	field := []breakage{{name: "pbft.v1.Hello.peer_id", api: inProtobuf}, {name: "pbftv1.Hello.GetPeerId", api: inGo}}
	released := listing{"Lock": {"class"}, "Lock.token": {"attribute"}}
	removed := compare("Python", released, listing{})
	changed := compare("Python", released, listing{"Lock": {"class(Base)"}})

	for name, c := range map[string]struct {
		found      []breakage
		rows, want string
	}{
		"nothing":                   {},
		"a listed break":            {load, "| `config.Load` | Use `Read`. |", ""},
		"an unlisted break":         {load, "", "| --- |\n| `config.Load` | |"},
		"a name in the step":        {load, "| `config.Read` | It replaces `config.Load`. |", "| `config.Load` | |"},
		"an empty step":             {load, "| `config.Load` | |", ":9: the row does not say what to do"},
		"a row without a name":      {nil, "| config.Load | Stop. |", ":9: the row has no name"},
		"a name that is not broken": {load, "| `config.Load`, `config.Save` | Stop. |", "config.Save is not a name"},
		"both libraries":            {submit, "| `Client.submit` | Stop. |", ""},
		"one row for both":          {submit, "", "| --- |\n| `Client.submit` | |"},
		"generated names":           {field, "| `pbft.v1.Hello.peer_id` | Stop. |", ""},
		"one row for the generated": {field, "", "| --- |\n| `pbft.v1.Hello.peer_id` | |"},
		"a removed type":            {removed, "| `Lock` | Stop. |", ""},
		"a member of a kept type":   {changed, "| `Lock` | Stop. |", "| `Lock.token` | |"},
	} {
		for _, section := range []string{"Unreleased", "1.2"} {
			rows, err := readRows(changelogWith(section, c.rows), "1.1")
			if err != nil {
				t.Fatal(err)
			}

			got := strings.Join(judge(c.found, rows, "1.1"), "\n")
			_, suggested, _ := strings.Cut(got, "| --- | --- |\n")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(suggested, "\n") {
				t.Errorf("%s under %s: got %q, want %q and at most one suggested row", name, section, got, c.want)
			}
		}
	}
}

func TestAChangelogWithoutTheLatestReleaseIsRefused(t *testing.T) {
	if rows, err := readRows(changelogWith("Unreleased", ""), "1.0"); err == nil {
		t.Errorf("got the rows %v", rows)
	}
}

func TestALibraryMayGainNamesAndOptionalParameters(t *testing.T) {
	read := func(text string) (listing, error) {
		file := filepath.Join(t.TempDir(), "names")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return readListing(file)
	}
	const names = "Key.read (static): () => Key\nClient.get: def(key: str)\nClient.get: keyword timeout: float\n"
	released, err := read(names)
	if err != nil {
		t.Fatal(err)
	}

	for text, want := range map[string]string{
		names + "Client.get: keyword fresh: bool\nClient.put: def()\n": "",
		strings.Replace(names, "key: str", "key: str, at: int", 1):     "Client.get",
		strings.Replace(names, "timeout", "limit", 1):                  "Client.get",
		strings.Replace(names, " (static)", "", 1):                     "Key.read",
	} {
		current, err := read(text)
		if found := compare("Python", released, current); err != nil || namesOf(found) != want {
			t.Errorf("%s: got the breaks %v (%v), want %q", text, found, err, want)
		}
	}

	for _, text := range []string{"", "Traceback\n"} {
		if _, err := read(text); err == nil {
			t.Errorf("%q passes for a list of names", text)
		}
	}
}
