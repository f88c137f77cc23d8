package config

import (
	"strings"
	"testing"
)

func TestOnlyAnExplicitChoiceLimitsTheEntriesOfALog(t *testing.T) {
	for settings, want := range map[string]int{
		"":                           All,
		"history_keep: 1 GiB":        All,
		"history_keep: 5 MiB":        All,
		"log_entries: keep":          All,
		"log_entries: delete_oldest": gib,
		"log_entries: delete_oldest\nhistory_keep: 5 MiB": 5 * mib,
		"state_machine: kv":                    gib,
		"state_machine: kv\nlog_entries: keep": gib,
	} {
		c := parse(t, nodesOnly(4)+settings+"\n")
		printed, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}

		for _, c := range []*Config{c, parse(t, string(printed))} {
			if got := c.HistoryLimit(); got != want {
				t.Errorf("with %q, the history is limited to %d bytes, want %d", settings, got, want)
			}
		}

		// The replicas and clients of release 0.11 refuse a file with that key.
		if strings.Contains(string(printed), keyLogEntries) != strings.Contains(settings, DeleteOldest) {
			t.Errorf("with %q, the printed file is:\n%s", settings, printed)
		}
	}
}
