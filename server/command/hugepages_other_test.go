//go:build (!linux || !(amd64 || arm64) || race) && !quick

package command

import "testing"

func TestTheHeapUsesHugePages(t *testing.T) {
	t.Skip("huge pages are used only on Linux, on amd64 and arm64, and without the race detector")
}
