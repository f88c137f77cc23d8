//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestRestoreDropsNoHistorySilently(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		c := replicatest.StartSigned(t, 4, "ckpt_interval: 4\nhistory_keep: 1 MiB\nlog_entries: delete_oldest")
		dir := t.TempDir()
		from, full, increment := filepath.Join(dir, "old.yaml"), filepath.Join(dir, "full"), filepath.Join(dir, "increment")
		text, err := c.Config.YAML()
		check(err)
		check(os.WriteFile(from, text, 0o600))
		var o pbftbackup.Options
		for _, file := range []string{full, increment} {
			_, err := c.AdminClient().SubmitAsAdmin(t.Context(), make([]byte, 600<<10))
			check(err)
			o.Since, err = pbftbackup.Save(t.Context(), c.AdminClient(), c.Config, file, o)
			check(err)
		}
		for _, test := range []struct {
			args []string
			code int
			want string
		}{
			{[]string{full}, exitOK, ""},
			{[]string{increment, "--history=false"}, exitOK, "the receipts for all earlier requests are gone"},
			{[]string{increment, "--base", full}, exitOK, "but history_keep is 1 MiB"},
			{[]string{full, "--history", "false"}, exitUsage, "write --history=false"},
			{[]string{full, "--base", full}, exitFailed, "does not build on " + full},
			{[]string{increment}, exitFailed, "which is missing"},
			{[]string{full, "--base", increment}, exitFailed, "restore the newest backup"},
		} {
			b := newTestbed(0, untilEnd)
			code := b.main(append(append([]string{"recover", "restore"}, test.args...), t.TempDir(), "--from", from))
			if got := b.stderr.String(); code != test.code || !strings.Contains(got, test.want) || test.want == "" && got != "" {
				t.Errorf("%v: got exit code %d and %q, want %d and %q", test.args, code, got, test.code, test.want)
			}
			got, total := b.stdout.String(), fmt.Sprintf("makes %d in the whole series", o.Since.N)
			if code == exitOK && slices.Contains(test.args, "--base") && !strings.Contains(got, total) {
				t.Errorf("%v: got %q, want %q", test.args, got, total)
			}
		}

		// By default, a log keeps all that was restored, so there is nothing to warn about.
		writeText(t, from, strings.Replace(string(text), "log_entries: delete_oldest", "", 1))
		b := newTestbed(0, untilEnd)
		code := b.main([]string{"recover", "restore", increment, "--base", full, t.TempDir(), "--from", from})
		if got := b.stderr.String(); code != exitOK || got != "" {
			t.Errorf("got exit code %d and %q, want a restore without a warning", code, got)
		}
	})
}
