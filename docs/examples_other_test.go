//go:build !linux && !quick

package docs_test

import "testing"

func TestTheExamplesRunAsPrinted(t *testing.T) {
	t.Skip("this test needs the network namespaces of Linux")
}
