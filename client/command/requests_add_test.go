//go:build !quick

package command

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestACounterExpiresOnceTheRulesAreRaised(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		spend := func(key string) []string {
			return []string{"add", "limit", "1", "--min", "1", "--ttl", "1m", "--idempotency-key", key}
		}
		r.wants(t, exitUsage, "add with --ttl needs rules_version 9", spend("a")...)
		r.wants(t, exitUsage, "whole number", "add", "n", "1.5")
		r.wants(t, exitApplication, `"n" would fall below its min`, "add", "n", "9", "--min", "010")
		r.wants(t, exitOK, `,"value":"9"}`, "add", "n", "9", "--json")

		r.want(t, exitOK, "member", "set", "rules_version=9")
		r.wants(t, exitOK, "1\n", spend("a")...)
		time.Sleep(40 * time.Second)
		r.wants(t, exitOK, "2\n", spend("b")...)
		r.wants(t, exitOK, "1\n", spend("a")...)
		time.Sleep(21 * time.Second)
		r.want(t, exitAbsent, "get", "limit")
	})
}

func TestSubmitFailsForAConditionOrAMinOnlyIfAsked(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		r.want(t, exitOK, "put", "a", "MISMATCH")

		for op, key := range map[string]string{
			`{"op":"atomic","conditions":[{"key":"a","exists":true},{"key":"b","exists":true}]}`:          "b",
			`{"op":"atomic","steps":[{"op":"get","key":"a"},{"op":"add","key":"c","amount":-1,"min":0}]}`: "c",

			`{"op":"add","key":"c","amount":-1,"min":0}`:  "c",
			`{"op":"cas","key":"a","old":null,"new":"x"}`: "a",
			`{"op":"cas","key":"b","old":"x","new":"y"}`:  "b",

			"cas a x y": "a",
			"cas b x y": "b",
		} {
			r.want(t, exitOK, "submit", "--fail=false", op)
			r.wants(t, exitApplication, `the key "`+key+`"`, "submit", op)
		}

		proof := filepath.Join(t.TempDir(), "proof.json")
		r.wants(t, exitApplication, `"result":"MISMATCH `, "submit", "--fail", "--json", "--proof", proof, "cas a x y")
		r.wants(t, exitOK, "MISMATCH", "verify", proof)
		r.want(t, exitApplication, "submit", "--read", `{"op":"atomic","conditions":[{"key":"b","exists":true}]}`)
		r.wants(t, exitOK, "ERROR put needs a value", "submit", "--fail=false", "put a")

		for _, op := range []string{
			"get a", "get b", "delete b", `{"op":"get","key":"b"}`, `{"op":"delete","key":"b"}`, "cas a MISMATCH x",
			`{"op":"atomic","conditions":[{"key":"a","value":"x"}]}`,
		} {
			r.want(t, exitOK, "submit", op)
		}
	})
}

func TestListPrintsAPage(t *testing.T) {
	inBothStores(t, func(t *testing.T, application string) {
		r := startSigned(t, "rules_version: 8", "state_machine: "+application)
		for key, value := range map[string]string{"a": "0", "q/1": "x y", "q/2": "", "q/3": "a\tb", "r": "4"} {
			r.want(t, exitOK, "put", key, value)
		}

		for want, flags := range map[string][]string{
			"q/1\nq/2\n":                        {"--limit", "2"},
			"q/2\nq/3\n":                        {"--after", "q/1"},
			"q/1\n":                             {"--after", "b", "--limit", "1"},
			"":                                  {"--after", "q0"},
			"q/1\tx y\nq/2\t\nq/3\t\"a\\tb\"\n": {"--values", "--limit", "5000"},

			`{"key":"q/2","key_base64":"cS8y","value":"","value_base64":""}` + "\n": {
				"--after", "q/1", "--limit", "1", "--values", "--json",
			},
		} {
			if got := r.want(t, exitOK, append([]string{"list", "q/"}, flags...)...); got != want {
				t.Errorf("list %q printed %q, want %q", flags, got, want)
			}
		}
		r.wants(t, exitUsage, "at least 1", "list", "--limit", "0")
	})
}
