package kv

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// fillBatch is an operation whose result fills its batch, in a state from withValues.
const fillBatch = "get z"

func withValues(version uint64) ruledState {
	st := stateUnder(version)
	for key, value := range map[string]string{
		"a": "1", "b": strings.Repeat("x", kvop.MaxGot), "edge": strings.Repeat("x", rules.SmallResult),
		"quotes": strings.Repeat(`"`, 3000), "z": strings.Repeat("x", MaxResults),
	} {
		st.Put([]byte(key), []byte(value))
	}
	return st
}

const (
	getA, getB = `{"op":"get","key":"a"}`, `{"op":"get","key":"b"}`
	addN       = `{"op":"add","key":"n","amount":1}`
)

var largeResults = []string{
	"get b", getB, "cas b 1 2", `{"op":"cas","key":"b","old":null,"new":""}`, atomic("", getB), atomic("", addN+","+getB),
	`{"op":"list","prefix":"b","values":true}`,
}

func TestOthersResultsNeverFailAnOperationWhoseOwnIsSmall(t *testing.T) {
	ops := []string{
		"get a", "get edge", "cas a 2 3", "list ", getA, `{"op":"get","key":"none"}`,
		`{"op":"cas","key":"a","old":"2","new":""}`, `{"op":"cas","key":"a","old":null,"new":""}`,
		`{"op":"list"}`, `{"op":"list","values":true}`, `{"op":"list","values":true,"limit":1}`,
		atomic("", getA), atomic("", addN+","+getA), atomic("", getB+","+getB), atomic("", addN+","+getB+","+getB),
		atomic(`{"key":"a","value":"2"}`, getB), atomic(`{"key":"a","value":"2"}`, addN+","+getB),
		atomic("", `{"op":"put","key":"b","value":""},`+getB),
	}

	alone := apply(t, New(), withValues(9), ops...)
	beside := apply(t, New(), withValues(9), append([]string{fillBatch}, ops...)...)[1:]
	under8 := apply(t, New(), withValues(8), append([]string{fillBatch}, ops...)...)[1:]
	for i, op := range ops {
		if beside[i] != alone[i] || !kvop.IsBatchFull([]byte(under8[i])) {
			t.Errorf("%s\n got %.200s\nwant %.200s\nand under version 8 %.200s", op, beside[i], alone[i], under8[i])
		}
	}
}

func TestAFullBatchRefusesLargeResultsAndChangesNothing(t *testing.T) {
	st := withValues(9)
	before := st.Size()

	escaped := `{"op":"get","key":"quotes"}`
	ops := append([]string{fillBatch, escaped, atomic("", addN+","+escaped)}, largeResults...)
	for i, got := range apply(t, New(), st, ops...)[1:] {
		if !kvop.IsBatchFull([]byte(got)) || st.Size() != before {
			t.Errorf("%s gave %.200s", ops[i+1], got)
		}
	}

	if remedy := kvop.Remedy([]byte(getB), []byte("ERROR "+errBatchFull.Error())); !strings.Contains(remedy, "new idem") {
		t.Errorf("the remedy is %q", remedy)
	}
}

func TestAFullBatchDoesNotEncodeTheResultsThatItRefuses(t *testing.T) {
	st := withValues(9)
	allocated := func(ops ...string) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		apply(t, New(), st, ops...)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}

	// Encoding the results of any one kind would take 200 MiB.
	alone := allocated(fillBatch)
	if all := allocated(append([]string{fillBatch}, slices.Repeat(largeResults, 200)...)...); all > alone+100<<20 {
		t.Errorf("the refused results have taken %d MiB", (all-alone)>>20)
	}
}
