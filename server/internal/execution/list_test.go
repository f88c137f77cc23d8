package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

func TestKVListsKeysFromVersion3(t *testing.T) {
	l := newLab(t, new(kv.WithPast), func(c *Config) { c.RulesVersion = 2 })
	order := func(op string) string { return string(l.one("c", 1, l.lastN, op).Value) }
	for _, key := range []string{"b", "a/2", "a/1", "a/", "\xff"} {
		order("put " + key + " v")
	}
	if _, ok := l.Answer([]byte("list a")); ok || !strings.HasPrefix(order("list a"), "ERROR unknown command") {
		t.Error("version 2 knows the command list")
	}
	l.cfg.RulesVersion = 3
	l.store.SetSpaces(statemachine.Spaces{{Prefix: "a/", Writers: []string{"another"}}}, 1)
	for op, want := range map[string]string{
		"list": "OK a/ a/1 a/2 b \xff", "list  a/2": "OK b \xff", "list a/": "OK a/ a/1 a/2", "list a/ a/1": "OK a/2",
		"list b a": "OK b", "list a/ b": "OK", "list c": "OK", "list \xff": "OK \xff",
		"list a b c": "ERROR list takes a prefix and at most one key: list PREFIX [AFTER]",
	} {
		if read, _ := l.AnswerAt(l.lastN, "c", []byte(op)); string(read) != want || order(op) != want {
			t.Errorf("%q: got %q as a read and %q as a request, want %q", op, read, order(op), want)
		}
		if got, ok := l.AnswerAt(l.lastN-1, "c", []byte(op)); ok {
			t.Errorf("%q: got %q for an earlier batch, whose keys are unknown", op, got)
		}
	}
}

func TestListsAreBounded(t *testing.T) {
	l := newLab(t, kv.New(), func(c *Config) { c.RulesVersion = 3 })
	for i := range 1001 {
		l.store.Put(fmt.Appendf(nil, "%0*d", kv.MaxKey, i), nil)
	}
	list := []op{{0, fmt.Sprintf("list 0 %0*d", kv.MaxKey, 0)}}
	for i := range uint64(17) {
		list = append(list, op{i + 1, "list 0"})
	}
	results := l.exec(group(t, "c", 1, list...)).Blocks[0].Results
	for i, want := range []string{"OK", "MORE"} {
		if words := strings.Fields(string(results[i].Value)); words[0] != want || len(words) != 1001 {
			t.Errorf("got %s and %d keys, want %s and 1000", words[0], len(words)-1, want)
		}
	}
	if got := string(results[17].Value); !strings.HasPrefix(got, "ERROR the values of this batch") {
		t.Errorf("got %.20q after 16 MiB of results, want an error", got)
	}
}
