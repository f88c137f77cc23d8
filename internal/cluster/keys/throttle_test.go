package keys

import (
	"net"
	"testing"
)

func TestAClosedConnectionGetsNoHandshake(t *testing.T) {
	raw, _ := net.Pipe()
	raw.Close()
	if NewThrottle().Conn(raw).begin(t.Context()) == nil {
		t.Error("the handshake of a closed connection may begin")
	}
}
