package oneport

import (
	"errors"
	"io"
	"net"
	"testing"
)

func TestVersion2OfThePROXYProtocolIsReported(t *testing.T) {
	const header = "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
	noHandshake := func(net.Conn) (net.Conn, error) { return nil, errors.ErrUnsupported }

	for name, o := range map[string]Options{"plaintext": {}, "TLS": {Secure: noHandshake}} {
		var reported []error
		m := listen(t, o)
		m.report = func(_ net.Addr, reason Refusal, err error) {
			if reason == RefusedProtocol {
				reported = append(reported, err)
			}
		}

		near := dial(t, m)
		_, err := io.WriteString(near, header)
		ended(t, errors.Join(err, near.Close()))
		far, err := m.listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_, _, _ = m.classify(far, new(entry))
		ended(t, errors.Join(far.Close(), m.Close()))

		if len(reported) != 1 || !errors.Is(reported[0], errProxyHeader) {
			t.Errorf("a port with %s reports %v", name, reported)
		}
	}
}
