package kv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestResultsHaveThePhrasesThatClientsSearchFor(t *testing.T) {
	const (
		add         = `{"op":"add","key":"a","amount":1}`
		expiringAdd = `{"op":"add","key":"a","amount":1,"ttl_seconds":5}`
	)

	for _, c := range []struct {
		version       uint64
		op, beginning string
	}{
		{5, add, phrase.NeedsKey},
		{5, `{"op": "list"}`, phrase.UnknownCommand},
		{5, `{"op":"get","key": "` + strings.Repeat("k", MaxKey) + `"}`, phrase.LongKey},
		{7, add, fmt.Sprintf(phrase.UnknownField, "amount")},
		{8, expiringAdd, fmt.Sprintf("ERROR "+phrase.MisplacedField, "add", "ttl_seconds")},
		{8, atomic("", expiringAdd), fmt.Sprintf(phrase.Step+": "+phrase.MisplacedField, 0, "add", "ttl_seconds")},
		{rules.Latest, `{"colour":1}`, fmt.Sprintf(phrase.UnknownField, "colour")},
		{rules.Latest, `{"op":"get","key":"a","min":1}`, fmt.Sprintf("ERROR "+phrase.MisplacedField, "get", "min")},
		{rules.Latest, atomic("", `{"op":"put","key":"a","value":"x"},`+add), fmt.Sprintf(phrase.Step, 1)},
	} {
		if got := apply(t, builtIn(), stateUnder(c.version), c.op)[0]; !strings.HasPrefix(got, c.beginning) {
			t.Errorf("under version %d, %.80s gives %q, which does not begin with %q", c.version, c.op, got, c.beginning)
		}
	}

	for _, op := range []string{"list", "list a"} {
		if got := apply(t, New(), table{}, op)[0]; !strings.Contains(got, phrase.TextCommands) {
			t.Errorf("before version 3, %s gives %q, which lacks %q", op, got, phrase.TextCommands)
		}
	}
}
