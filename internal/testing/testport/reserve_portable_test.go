package testport

import (
	"net"
	"testing"
)

func TestNoTwoTestsReserveTheSamePortOnAnySystem(t *testing.T) {
	port, err := reserveAmongTests(t, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := reserveAmongTests(t, port); err == nil {
		t.Errorf("port %d was reserved twice", port)
	}

	ln := Listen(t)
	defer ln.Close()
	if _, err := reserveAmongTests(t, ln.Addr().(*net.TCPAddr).Port); err == nil {
		t.Errorf("%s was reserved although it has a listener", ln.Addr())
	}
}
