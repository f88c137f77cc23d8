package membership

import (
	"fmt"
	"strings"
	"testing"
)

func TestAFileIsOutOfDateWithARetiredKeyOrTooFewAddresses(t *testing.T) {
	for name, tt := range map[string]struct {
		epochs  []string
		file    string
		reached string // reached names the addresses that the party is connected to, as a file would.
		want    string
	}{
		"a current file":             {epochs: []string{"abcd", "abed"}, file: "abed", reached: "abed"},
		"a retired key":              {epochs: []string{"abcd", "abed"}, file: "abcd", want: "key of replica 2"},
		"a replica is not listed":    {epochs: []string{"abcd", "abcde"}, file: "abcd", reached: "abcd"},
		"one replica has moved":      {epochs: []string{"abcd", "Abcd"}, file: "abcd", reached: "Abcd"},
		"two have moved":             {epochs: []string{"abcd", "ABcd"}, file: "abcd", reached: "ABcd", want: "0 and 1"},
		"two have moved and stopped": {epochs: []string{"abcd", "ABcd"}, file: "abcd", want: "old addresses"},
		"tunnels that work":          {epochs: []string{"abcd", "abed"}, file: "ABED", reached: "ABED"},
		"tunnels to stopped ones":    {epochs: []string{"abcd", "abed"}, file: "ABED"},
		"two tunnels lead nowhere":   {epochs: []string{"abcd", "abed"}, file: "ABED", reached: "abED", want: "0 and 1"},
	} {
		first, _ := FromFile(fileOf(t, tt.epochs[0]))
		file, _ := FromFile(fileOf(t, tt.file))
		err := CheckFile(first.Follow(replicaAfter(t, tt.epochs...).chain), file, func(i int) string {
			if tt.reached == "" {
				return ""
			}
			return fileOf(t, tt.reached).Nodes[i].Addr()
		})
		if (err == nil) != (tt.want == "") || !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
	}
}
