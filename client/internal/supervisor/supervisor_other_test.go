//go:build !quick && !linux

package supervisor

import "testing"

func TestNoProcessOutlivesAHolderThatIsKilled(t *testing.T) {
	t.Skip("these tests need /proc and setsid, which only Linux has")
}
