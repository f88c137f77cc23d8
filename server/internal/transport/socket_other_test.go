//go:build !linux

package transport

import "testing"

func TestTheKernelQueuesLittleOfADialledLink(t *testing.T) {
	t.Skip("this test needs Linux, to read back the socket's option")
}
