package door

import (
	"net"
	"os"
	"runtime"
	"testing"
)

func TestAnAddressIsAPortOrASocketWithAPath(t *testing.T) {
	for text, want := range map[string]Address{
		"127.0.0.1:2379": {"tcp", "127.0.0.1:2379", false}, "[::1]:0": {"tcp", "[::1]:0", false},
		"http://localhost:2379/": {"tcp", "localhost:2379", false},
		"unix:etcd.sock":         {"unix", "etcd.sock", false}, "unix:///run/etcd.sock": {"unix", "/run/etcd.sock", false},
		"https://127.0.0.1:2379": {}, "127.0.0.1": {}, "127.0.0.1:65536": {}, "unix:": {}, "unix:@abstract": {}, "": {},
	} {
		if got, err := ParseAddress(text, false); got != want || (err == nil) != (want != Address{}) {
			t.Errorf("%q: got %v and %v, want %v", text, got, err, want)
		}
	}
	must(ParseAddress("https://0.0.0.0:2379", true))(t)
}

func TestOnlyALoopbackAddressIsNotExposed(t *testing.T) {
	for text, exposed := range map[string]bool{
		":2379": true, "0.0.0.0:2379": true, "[::]:2379": true, "192.0.2.1:2379": true, "localhost.example:2379": true,
		"127.0.0.2:2379": false, "[::1]:2379": false, "LocalHost:2379": false, "unix:socket": false,
	} {
		if a := must(ParseAddress(text, false))(t); a.IsExposed() != exposed {
			t.Errorf("%s: IsExposed is %v", text, !exposed)
		}
	}
}

func TestOnlyAnAbandonedSocketIsReplaced(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("sockets are not ordinary files here")
	}
	t.Chdir(t.TempDir()) // The path of a socket must be short.
	socket, file := Address{"unix", "socket", false}, Address{"unix", "file", false}
	must(0, os.WriteFile(file.Addr, nil, 0o600))(t)
	first := must(socket.Listen(net.Listen))(t)
	for _, a := range []Address{socket, file} {
		if _, err := a.Listen(net.Listen); err == nil {
			t.Errorf("the %s was replaced", a.Addr)
		}
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	first.Close()
	must(socket.Listen(net.Listen))(t).Close()
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}
