package users

import (
	"maps"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

var someHash = "$2y$05$" + strings.Repeat("a", 53)

func withHashes(text string) string { return strings.ReplaceAll(text, "HASH", someHash) }

func TestAFileMeansTheSameHoweverItWasSaved(t *testing.T) {
	want := map[string]string{"root": someHash, "team:zoë": someHash}
	for name, text := range map[string]string{
		"plain":              "root:HASH\nteam:zoë:HASH\n",
		"no last newline":    "root:HASH\nteam:zoë:HASH",
		"htpasswd -n":        "root:HASH\n\nteam:zoë:HASH\n\n",
		"Windows":            "root:HASH\r\nteam:zoë:HASH\r\n",
		"carriage returns":   "root:HASH\rteam:zoë:HASH\r",
		"joined files":       "\ufeffroot:HASH\r\n\ufeffteam:zoë:HASH\r\n\x1a",
		"spaces":             "  root : HASH \n \t\n\tteam:zoë:\u00a0HASH\u00a0\n",
		"comments":           "# Ours\n #gone:HASH\nroot:HASH # for backups\nteam:zoë:HASH:since May\n",
		"the command prompt": "\"root:HASH\" \r\n'team:zoë:HASH'\r\n",
		"a repeated line":    "root:HASH\nteam:zoë:HASH\nroot:HASH\n",
	} {
		narrow := []byte(withHashes(text))
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(narrow)
		check(t, err)

		for _, file := range [][]byte{narrow, wide} {
			if got := parse(file); got.mistake != nil || !maps.Equal(got.hashes, want) {
				t.Errorf("%s: got %q and %v", name, got.hashes, got.mistake)
			}
		}
	}
}

func TestAUserThatIsAppendedWithoutANewlineLocksOutNoOther(t *testing.T) {
	got := parse([]byte(withHashes("carol:HASH\nbob:HASHcarol:HASH\n")))
	if want := map[string]string{"bob": someHash}; got.unusable != 1 || !maps.Equal(got.hashes, want) {
		t.Errorf("got %q and %d unusable lines, want only bob and one such line", got.hashes, got.unusable)
	}
}

func TestAMistakeIsExplainedWithoutQuotingAPassword(t *testing.T) {
	for line, want := range map[string]string{
		"hunter2":                    "NAME:HASH",
		"bob:hunter2":                "plain password",
		"bob:$apr1$hunter2$x":        "not made with bcrypt",
		"bob:{SHA}hunter2":           "not made with bcrypt",
		"bob:$$2y$$05$$hunter2":      "doubled dollar signs",
		"bob:$2y$05$hunter2":         "60 characters",
		"bob:HASHx":                  "60 characters",
		"bob:HASHcarol:HASH":         "separate line",
		":HASH":                      "between 1 and 255",
		"zo\xeb:HASH":                "UTF-8",
		"bob:$2y$31" + someHash[6:]:  "between 4 and 17, got 31",
		"root:$2y$06" + someHash[6:]: "another hash",
	} {
		err := parse([]byte(withHashes("root:HASH\r\n\r\n" + line))).mistake
		if err == nil {
			t.Fatalf("%q was accepted", line)
		}
		got := err.Error()
		if !strings.HasPrefix(got, "line 3: ") || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

func TestAnUnusableLineAlsoDisablesItsUsersValidLine(t *testing.T) {
	for _, line := range []string{
		"a:b:$apr1$x$y", "a:b : {SHA}x", "'a:b:$2y$05$short'", "a:b:$2y$06" + someHash[6:], "a:b:$2y$31" + someHash[6:],
	} {
		for _, text := range []string{"a:HASH\na:b:HASH\n" + line, line + "\na:b:HASH\na:HASH"} {
			got := parse([]byte(withHashes(text)))
			if !maps.Equal(got.hashes, map[string]string{"a": someHash}) || got.unusable != 1 {
				t.Errorf("%q lists %q, with %d unusable lines", text, got.hashes, got.unusable)
			}
		}
	}
}

func TestALineIsWrittenOnlyIfItReadsBackTheSame(t *testing.T) {
	for name, want := range map[string]bool{
		"root": true, "system:admin": true, "a b": true, "": false, " root": false, "#root": false, "x:HASH\nroot": false,
	} {
		if _, got := Line(withHashes(name), someHash); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
}

// The sample must stay readable, so it is never written anew. Its comments say where its lines come from.
func TestTheSampleOpens(t *testing.T) {
	r := open(t, "testdata/users.htpasswd", 1)
	for name, password := range map[string]string{"root": "green", "patroni": "grün: und blau"} {
		if _, err := r.LogIn(t.Context(), login(name, password)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	// During an upgrade, proxies of two releases must accept each other's tokens.
	const token = "cm9vdA.1800000000.XOuPzcbRvggeFfABzGQx716SqEKiV7aAkKNKFvIKEIk"
	if u, _ := r.Check(token); u == nil {
		t.Error("the format of tokens has changed")
	}
}

func TestAProxyDoesNotStartWithAUselessFile(t *testing.T) {
	for path, want := range map[string]string{
		newFile(t, "# Nobody yet.\n"):                    "no users",
		newFile(t, strings.Repeat("\n", maxFileBytes+1)): "at most",
		newFile(t, "root:$apr1$x$y\n"):                   "line 1: the hash was not made with bcrypt",
		t.TempDir():                                      "regular file",
	} {
		if _, err := Load(path, time.Minute); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(withHashes("# Ours\r\nroot:HASH\n'a:b : HASH:c'")))
	f.Fuzz(func(t *testing.T, file []byte) {
		for name, hash := range parse(file).hashes {
			if name == "" || len(hash) != len(someHash) {
				t.Errorf("%q lists %q with the hash %q", file, name, hash)
			}
		}
	})
}
