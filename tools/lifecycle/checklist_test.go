//go:build linux

package main

import "testing"

func TestAnEditorChangesOnlyTheLinesOfItsChore(t *testing.T) {
	const (
		head = "# the first line\n"
		rest = "# a comment\nsync_interval: 0.25\n"
	)
	for _, c := range []struct {
		chore      chore
		text, want string
	}{
		{chore: addExisting, text: head + rest, want: head + rest + "cluster_state: existing\n"},
		{chore: addExisting, text: "cluster_state: new\n" + rest, want: rest + "cluster_state: existing\n"},
		{
			chore: tuneHost, text: "view_change_timeout: 1\n" + head,
			want: head + "view_change_timeout: 2\nhistory_keep: all\nprimary_term: 30\n",
		},
	} {
		if got := string(editText([]byte(c.text), c.chore)); got != c.want {
			t.Errorf("%s turns %q into %q, want %q", c.chore, c.text, got, c.want)
		}
	}
}
