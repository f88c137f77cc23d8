package kvstate

import (
	"bytes"
	"cmp"
	"iter"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A batch whose results have reached their limit still gives small ones. Encoding each result to find its size would
// let a few bytes of operations cost minutes, so the keys and values that it would return are measured first.

// MayBeSmall is like OpMayBeSmall, for an operation in either form. The refusal of a malformed one is small.
func MayBeSmall(op []byte, st statemachine.View) bool {
	if kvop.IsJSON(op) {
		o, err := kvop.ParseUnder(statemachine.RulesVersionOf(st), op)
		return err != nil || OpMayBeSmall(&o, st)
	}

	o := kvop.SplitText(op)
	if o.Verb == kvop.List {
		o.After = o.Value
	}
	return OpMayBeSmall(&o, st)
}

// OpMayBeSmall reports false if reading with the operation would return more than rules.SmallResult bytes of keys and
// values. It copies no value. A write is answered briefly if it is sent as a read, so for that it reports true.
func OpMayBeSmall(o *kvop.Op, st statemachine.View) bool {
	switch {
	case o.Verb == kvop.List:
		return pageMayBeSmall(o, st)
	case o.Verb == kvop.Atomic && !o.Writes():
		return getsMayBeSmall(o, st)
	case o.Verb == kvop.Get, o.Verb == kvop.CAS:
		value, _ := st.Get(o.Key)
		return len(value) <= rules.SmallResult || (o.Verb == kvop.CAS && bytes.Equal(value, o.Old))
	}
	return true
}

func pageMayBeSmall(o *kvop.Op, st statemachine.View) bool {
	count := 0
	size := 0
	for key := range KeysAfter(st, o.Key, o.After) {
		size += len(key)
		if o.Values {
			value, _ := st.Get(key)
			size += len(value)
		}

		// A page ends before an entry that does not fit into it.
		if count == cmp.Or(o.Limit, kvop.MaxListed) || (count > 0 && size > kvop.MaxPageBytes) {
			break
		}
		if size > rules.SmallResult {
			return false
		}
		count++
	}
	return true
}

func getsMayBeSmall(o *kvop.Op, st statemachine.View) bool {
	for i := range o.Conditions {
		if c := &o.Conditions[i]; !c.Holds(st.Get(c.Key)) {
			return true
		}
	}

	size := 0
	for i := range o.Steps {
		value, _ := st.Get(o.Steps[i].Key)
		size += len(value)
	}
	return size <= rules.SmallResult || size > kvop.MaxGot // Beyond MaxGot, the result is an error.
}

// KeysAfter returns the keys that have a prefix and sort after a given key.
func KeysAfter(st statemachine.View, prefix, after []byte) iter.Seq[[]byte] {
	// Appending a zero byte gives the first possible key after it.
	start := max(string(prefix), string(after)+"\x00")
	return statemachine.Keys(st, []byte(start), statemachine.PrefixEnd(prefix))
}
