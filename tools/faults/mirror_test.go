//go:build linux

package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestEveryExactCopyMustBeATrueStateInTheRightOrder(t *testing.T) {
	states := statesOf([]entry{
		{op: `"put key1 a"`}, {op: `"put k000001 bench"`}, {op: `{"base64": "/w=="}`}, {op: `"put key2 b"`},
		{op: `"cas key1 wrong c"`}, {op: `"cas key1 a d"`}, {op: `"delete key2"`},
	})

	const (
		fresh  = `{"type":"reset","reason":"new"}` + "\n"
		synced = `{"type":"synced","batch":7}` + "\n"
		remove = `{"type":"delete","key":"key2"}` + "\n"
	)
	put := func(key, v string) string { return fmt.Sprintf(`{"type":"put","key":%q,"value":%q}`+"\n", key, v) }
	both := fresh + put("key1", "a") + put("key2", "b") + synced

	for _, test := range []struct{ name, lines, says string }{
		{"all is well", both + put("key1", "d") + remove + synced + `{"type":"pu`, ""},
		{"a wrong value between two copies", both + put("key1", "x") + put("key1", "d") + synced, ""},
		{"a change is missing", fresh + put("key2", "b") + synced, "is no state"},
		{"a refused change is applied", both + put("key1", "c") + synced, "is no state"},
		{"the copy goes back", both + remove + synced, "is no state"},
		{"a needless fresh copy", both + both, "began afresh"},
	} {
		log, err := readCopyLog([]byte(test.lines))
		if err != nil {
			t.Fatal(err)
		}

		problems := strings.Join(log.check(states), "; ")
		if (problems == "") != (test.says == "") || !strings.Contains(problems, test.says) {
			t.Errorf("%s: got the problems %q, want %q", test.name, problems, test.says)
		}
	}
}
