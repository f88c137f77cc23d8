package kv

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A ruledState is a replica's store under a given version of the rules.
type ruledState struct {
	*merkle.Store
	version uint64
	floor   int64
}

func (s ruledState) Floor() int64 { return s.floor }

func (s ruledState) RulesVersion() uint64 { return s.version }

func (s ruledState) store() *merkle.Store { return s.Store }

func stateUnder(version uint64, spaces ...statemachine.Space) ruledState {
	st := ruledState{Store: merkle.New(crypto.ClusterID{}), version: version}
	st.SetSpaces(spaces, 1)
	return st
}

// play applies pairs of a command and its result, and checks that Read never contradicts Apply.
func play(t *testing.T, st ruledState, steps [][2]string) {
	t.Helper()
	sm := new(KV)
	for _, step := range steps {
		op := []byte(step[0])
		read, isRead := sm.Read(op, st, nil)
		got := apply(t, sm, st, step[0])[0]
		if got != step[1] {
			t.Errorf("%s\n got %s\nwant %s", op, got, step[1])
		}

		wantRead := hasJSON(st) && !kvop.IsWrite(op)
		if (isRead && string(read) != got) || (kvop.IsJSON(op) && isRead != wantRead) {
			t.Errorf("%s: Read gave %q and %v, but Apply gave %q", op, read, isRead, got)
		}
	}
}

const done, missing = `{"status":"OK"}`, `{"status":"NOT_FOUND"}`

func TestTheResultsOfTheJSONFormAreFrozen(t *testing.T) {
	play(t, stateUnder(6), [][2]string{
		{`{"op":"list"}`, `{"status":"OK","keys":[],"more":false}`},
		{`{"op":"get","key":"my"}`, missing},
		{`put my NOT_FOUND`, "OK"},
		{`{"op":"cas","key":"my key","old":"","new":"x"}`, missing},
		{`{"op":"cas","key":"my key","old":null,"new":""}`, done},
		{`{"op":"cas","key":"my key","old":null,"new":"x"}`, `{"status":"MISMATCH","value":""}`},
		{`{"op":"cas","key":"my key","old":"","new":"{\"n\": 1}"}`, done},
		{`{"op":"cas","key":"my key","old":"{\"n\":","new":""}`, `{"status":"MISMATCH","value":"{\"n\": 1}"}`},
		{`{"op":"cas","key":"my key","old":"{\"n\": 1}","new":"é\n"}`, done},
		{`{"op":"get","key":"my key"}`, `{"status":"OK","value":"é\n"}`},
		{`{"op":"get","key":"my"}`, `{"status":"OK","value":"NOT_FOUND"}`},

		{`{"op":"put","key":{"base64":"/w=="},"value":"\u0000"}`, done},
		{`{"op":"get","key":{"base64":"/w=="}}`, `{"status":"OK","value":{"base64":"AA=="}}`},
		{"get \xff", "\x00"},

		{`{"op":"list","limit":3}`, `{"status":"OK","keys":["my","my key",{"base64":"/w=="}],"more":false}`},
		{`{"op":"list","limit":1,"after":"my"}`, `{"status":"OK","keys":["my key"],"more":true}`},
		{`{"op":"list","prefix":"my "}`, `{"status":"OK","keys":["my key"],"more":false}`},
		{`{"op":"list","prefix":"my","after":"z"}`, `{"status":"OK","keys":[],"more":false}`},
		{"list", `ERROR a key in this list contains a space: upgrade the client, or send {"op":"list","prefix":"PREFIX"}`},
		{"list \xff", "OK \xff"},

		{`{"op":"delete","key":"my key","old":""}`, `ERROR delete has no field "old"; it takes key`},
		{`{"op":"delete","key":"my key"}`, done},
		{`{"op":"delete","key":"my key"}`, missing},
		{"list", "OK my \xff"},
	})
}

func TestEarlierRulesTakeJSONForAMalformedCommand(t *testing.T) {
	const usage = ": put K V, get K, delete K, cas K OLD NEW"
	st := stateUnder(5)
	st.Put([]byte("a b"), nil) // An application that embeds the store may have written this.
	play(t, st, [][2]string{
		{`{"op":"put","key":"k","value":"v"}`, "ERROR the command needs a key" + usage},
		{`{"op":"get","key":"a b"}`, "ERROR unknown command" + usage},
		{"list", "OK a b"},
	})
}

func TestSpacesConfineTheJSONForm(t *testing.T) {
	st := stateUnder(6, statemachine.Space{Prefix: "c/", Writers: []string{"c"}, Quota: 20})
	st.Put([]byte("d/"), nil)
	denied := "ERROR " + statemachine.ErrNotWriter.Error()
	full := "ERROR " + statemachine.ErrQuota.Error()
	play(t, st, [][2]string{
		{`{"op":"put","key":"d/","value":"x"}`, denied},
		{`{"op":"delete","key":"d/"}`, denied},
		{`{"op":"cas","key":"d/","old":"","new":"x"}`, denied},
		{`{"op":"cas","key":"d/new","old":null,"new":""}`, denied},
		{`{"op":"get","key":"d/"}`, `{"status":"OK","value":""}`},
		{`{"op":"put","key":"c/a b","value":"x"}`, done},
		{`{"op":"put","key":"c/c d","value":"x"}`, full},
		{`{"op":"cas","key":"c/c d","old":null,"new":"x"}`, full},
	})
}

func TestPagesOfEscapedKeysStaySmallAndOmitNothing(t *testing.T) {
	st := stateUnder(6)
	var want, got []string
	for i := range 600 {
		want = append(want, fmt.Sprintf("%04d", i)+strings.Repeat(`"`, MaxKey-4))
		st.Put([]byte(want[i]), nil)
	}

	op := kvop.Op{Verb: kvop.List}
	for page := (kvop.Result{More: true}); page.More; {
		result, _ := new(KV).Read(op.Encode(), st, nil)
		if err := json.Unmarshal(result, &page); err != nil || len(result) > 1<<20 {
			t.Fatalf("a page has %d bytes, and the error %v", len(result), err)
		}
		for _, key := range page.Keys {
			got = append(got, string(key))
			op.After = key
		}
	}

	if !slices.Equal(got, want) {
		t.Errorf("the pages have %d keys, want %d in order", len(got), len(want))
	}
}

func TestTheJSONFormObeysTheLimitOnABatchsResults(t *testing.T) {
	st := stateUnder(6)
	st.Put([]byte("k"), make([]byte, MaxResults))
	results := apply(t, New(), st, "get k",
		`{"op":"get","key":"k"}`, `{"op":"list"}`, `{"op":"cas","key":"k","old":null,"new":""}`)

	for _, got := range results[1:] {
		if !strings.HasPrefix(got, "ERROR the values of this batch have ") {
			t.Errorf("got %.50q, want a refusal", got)
		}
	}
}

func TestReadAtSeesPastWritesInEitherForm(t *testing.T) {
	sm := new(WithPast)
	st := stateUnder(6)
	get := []byte(`{"op":"get","key":"k"}`)
	sm.ReadAt(0, get, st, nil)

	var want []string
	for i, write := range []string{
		`{"op":"put","key":"k","value":"1"}`, "put k 2", `{"op":"cas","key":"k","old":"2","new":"3"}`,
		`{"op":"delete","key":"k"}`,
	} {
		before, _ := sm.Read(get, st, nil)
		want = append(want, string(before))
		ops := []statemachine.Op{{Data: []byte(write)}, {Data: []byte(write)}}
		sm.Apply(&statemachine.Batch{N: uint64(i + 1), Ops: ops}, st, new(statemachine.Results))
	}

	for n := range want {
		if got, _ := sm.ReadAt(uint64(n), get, st, nil); string(got) != want[n] {
			t.Errorf("as of batch %d: got %s, want %s", n, got, want[n])
		}
	}
	if got, ok := sm.ReadAt(1, []byte(`{"op":"list","prefix":"k"}`), st, nil); ok {
		t.Errorf("a list as of an earlier batch gave %s, but earlier keys are not kept", got)
	}
}
