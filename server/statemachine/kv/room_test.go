package kv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/statemachine"
)

func expiring(key string) string {
	return fmt.Sprintf(`{"op":"put","key":%q,"value":"1","ttl_seconds":1}`, key)
}

// expiringBytes is what version 9 charges for an expiring key of five bytes, with a value of one.
const expiringBytes = (8 + 5 + 1) + (8 + 5 + 8) + (96 + 5)

// fillWithExpiring stores keys of five bytes until one is refused, and returns their number and the refusal.
func fillWithExpiring(t *testing.T, st ruledState, prefix string) (int, string) {
	for i := 0; ; i++ {
		if got := apply(t, builtIn(), st, expiring(fmt.Sprintf("%s%03d", prefix, i)))[0]; got != done {
			return i, got
		}
	}
}

func twoSpaces(version uint64, quota int) ruledState {
	st := stateUnder(version,
		statemachine.Space{Prefix: "n/", Writers: []string{"c"}, Quota: quota},
		statemachine.Space{Prefix: "s/", Writers: []string{"c"}, Quota: quota})
	st.SetLimit(4 * quota)
	return st
}

func TestVersion8BoundsTheIndexForAllSpacesTogether(t *testing.T) {
	const full = "too many keys are waiting to expire: their index may take only a quarter of max_state_bytes; " +
		"use shorter times, or have the administrators raise that setting"
	st := twoSpaces(8, 1010)
	if stored, refusal := fillWithExpiring(t, st, "n/"); stored != 10 || refusal != "ERROR "+full {
		t.Errorf("after %d keys, the next gave %s", stored, refusal)
	}

	lock := atomic("", expiring("s/000"))
	got := apply(t, builtIn(), st, expiring("n/009"), lock)
	if got[0] != done || got[1] != "ERROR steps[0]: "+full {
		t.Errorf("with a full index, a renewal gave %s, and another space's key %s", got[0], got[1])
	}
	if remedy := kvop.Remedy([]byte(lock), []byte(got[1][:40])); !strings.Contains(remedy, "rules_version 9") {
		t.Errorf("the remedy is %q", remedy)
	}
}

func TestExpiringKeysAreChargedToTheirOwnSpace(t *testing.T) {
	st := twoSpaces(9, 20*expiringBytes)
	for _, prefix := range []string{"n/", "s/"} {
		stored, refusal := fillWithExpiring(t, st, prefix)
		if stored != 20 || refusal != "ERROR "+statemachine.ErrQuota.Error() {
			t.Errorf("after %d keys in %s, the next gave %s", stored, prefix, refusal)
		}
	}
}

func TestExpiringKeysMayFillTheStateButNoMore(t *testing.T) {
	st := stateUnder(9)
	st.SetLimit(21*expiringBytes - 1)
	if stored, refusal := fillWithExpiring(t, st, "n/"); stored != 20 || refusal != "ERROR "+errFull.Error() {
		t.Errorf("after %d keys, the next gave %s", stored, refusal)
	}
}

func TestWhatTheRaiseMakesTooFullCanDeleteAndRenewButNotGrow(t *testing.T) {
	limited := stateUnder(8)
	limited.SetLimit(4000)
	for st, full := range map[ruledState]error{twoSpaces(8, 1000): statemachine.ErrQuota, limited: errFull} {
		fillWithExpiring(t, st, "n/")
		apply(t, builtIn(), st, "put n/plain 1")
		if st == limited {
			apply(t, builtIn(), st, "put n/large "+strings.Repeat("x", 3350))
		}

		st.version = 9
		refused := "ERROR " + full.Error()
		for _, step := range [][2]string{
			{expiring("n/new"), refused},
			{expiring("n/plain"), refused},
			{"put n/new 1", refused},
			{"put n/plain 12", refused},
			{`{"op":"cas","key":"n/new","old":null,"new":""}`, refused},
			{`{"op":"add","key":"n/000","amount":9}`, refused},

			{expiring("n/000"), done},
			{atomic(`{"key":"n/000","value":"1"}`, expiring("n/000")), `{"status":"OK","values":[null]}`},
			{`{"op":"add","key":"n/000","amount":1,"ttl_seconds":5}`, `{"status":"OK","value":"2"}`},
			{"put n/plain 2", "OK"},
			{atomic("", expiring("n/new")+`,{"op":"delete","key":"n/001"}`), `{"status":"OK","values":[null,null]}`},
			{"put n/002 for ever", "OK"},
			{"delete n/003", "OK"},

			{"delete n/004", "OK"}, {"delete n/005", "OK"}, {"delete n/006", "OK"}, {"delete n/007", "OK"},
			{"delete n/008", "OK"},
			{expiring("n/003"), done},
		} {
			if got := apply(t, builtIn(), st, step[0])[0]; got != step[1] {
				t.Errorf("%s\n got %s\nwant %s", step[0], got, step[1])
			}
		}
	}
}
