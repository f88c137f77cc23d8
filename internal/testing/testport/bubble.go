//go:build !race

package testport

import (
	"testing"
	"testing/synctest"
)

// Bubble is synctest.Test, except that it avoids a crash of the race detector; see bubble_race.go.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}
