package statemachine_test

import (
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

func TestARangeMustLieWithinTheCallersSpaces(t *testing.T) {
	var spaces statemachine.Spaces
	for _, prefix := range []string{"a/", "a0", "b", "c", "\xff"} {
		spaces = append(spaces, statemachine.Space{Prefix: prefix, Writers: []string{"north"}})
	}
	spaces[3].Writers = []string{"south"}
	for span, want := range map[[2]string]bool{
		{"a/", "a0"}: true, {"a/x", "a1"}: true, {"b", "c"}: true, {"\xff", ""}: true,
		{"a", "a0"}: false, {"a/", "a1\x00"}: false, {"a/", "c"}: false, {"b", "c\x00"}: false, {"b", ""}: false,
	} {
		if got := spaces.Covers("north", []byte(span[0]), append([]byte(nil), span[1]...)); got != want {
			t.Errorf("Covers(%q) = %v, want %v", span, got, want)
		}
	}
}
