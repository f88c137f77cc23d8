//go:build linux

package main

import (
	"io"
	"log"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyExpectedWarningsPass(t *testing.T) {
	const (
		stranger = "time=1 level=WARN msg=\"stranger on the peer port refused\"\n"
		loss     = "time=1 level=WARN msg=\"this replica lacks its data\"\n"
	)
	for _, c := range []struct {
		state      logFile
		text, want string
	}{
		{logFile{}, stranger, ""},
		{logFile{quiet: true}, stranger, "unexpected warning"},
		{logFile{quiet: true}, loss, "unexpected warning"},
		{logFile{quiet: true, mayLose: true}, loss, ""},
		{logFile{quiet: true, mayLose: true}, loss + loss, "unexpected warning"},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"view change to 1: abdication\"\n", "unexpected warning"},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"view change to 1: no_progress\"\n", ""},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"view change to 1: gone\"\n", ""},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"accuses 0, the primary of view 0\" cause=gone\n", ""},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"the history is gone\"\n", "unexpected warning"},
		{logFile{quiet: true}, "time=1 level=WARN msg=\"view cha", ""},
	} {
		r := newRun(&options{}, t.TempDir(), testModel)
		r.log, *r.logOf("host-1") = log.New(io.Discard, "", 0), c.state
		if err := os.WriteFile(filepath.Join(r.dir, "host-1.log"), []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		wantError(t, r.checkLogs(), c.want)
	}
}
