package replica

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestAReplicaListensWhereItsPeersCanReachIt(t *testing.T) {
	hosts := map[string][]netip.Addr{
		"localhost": {netip.MustParseAddr("::1"), netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("10.9.9.9")},
		"debian":    {netip.MustParseAddr("127.0.1.1")},
		"db1":       {netip.MustParseAddr("fd00::5"), netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("10.0.0.5")},
	}
	lookup := func(host string) ([]netip.Addr, error) {
		if a, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{a}, nil
		}
		if hosts[host] == nil {
			return nil, &net.DNSError{Err: "no such host", Name: host}
		}
		return hosts[host], nil
	}
	for _, tt := range []struct{ listen, host, want, says string }{
		{"", "localhost", "[127.0.0.1 ::1]", ""},
		{"", "127.0.0.1", "[127.0.0.1]", ""},
		{"", "db1", "[10.0.0.5 fd00::5]", ""},
		{"", "10.0.0.7", "[10.0.0.7]", ""},
		{"", "debian", "[invalid IP]", "listening on every address of this machine"},
		{"0.0.0.0", "db1", "[invalid IP]", ""},
		{"::", "db1", "[invalid IP]", ""},
		{"10.0.0.5", "db.example.com", "[10.0.0.5]", ""},
		{"localhost", "db1", "[127.0.0.1 ::1]", "no other machine can reach this replica"},
		{"", "nowhere", "", "set listen to an address"},
	} {
		var log bytes.Buffer
		addrs, err := listenAddresses(tt.listen, tt.host, lookup, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			log.WriteString(err.Error())
		} else if got := fmt.Sprint(texts(addrs)); got != tt.want {
			t.Errorf("listen %q, host %s: got the addresses %s, want %s", tt.listen, tt.host, got, tt.want)
		}
		if (log.Len() > 0) != (tt.says != "") || !strings.Contains(log.String(), tt.says) {
			t.Errorf("listen %q, host %s: got the message %q, want %q", tt.listen, tt.host, &log, tt.says)
		}
	}
	delete(hosts, "localhost")
	if addrs, err := listenAddresses("", "localhost", lookup, slog.New(slog.DiscardHandler)); err != nil ||
		!reflect.DeepEqual(texts(addrs), []string{"127.0.0.1"}) {
		t.Errorf("on a machine that cannot resolve localhost, got %v, %v; want 127.0.0.1", addrs, err)
	}
}

func texts(addrs []netip.Addr) (out []string) {
	for _, a := range addrs {
		out = append(out, a.String())
	}
	return out
}

func TestOneWorkingAddressIsEnough(t *testing.T) {
	addrs := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")}
	for _, tt := range []struct {
		name          string
		first, second error
		want          error
	}{
		{"both", nil, nil, nil},
		{"no IPv6", nil, syscall.EADDRNOTAVAIL, nil},
		{"the first address belongs to another machine", syscall.EADDRNOTAVAIL, nil, nil},
		{"the second address is in use", nil, syscall.EADDRINUSE, nil},
		{"the first address is in use", syscall.EADDRINUSE, nil, syscall.EADDRINUSE},
		{"neither address belongs to this machine", syscall.EADDRNOTAVAIL, syscall.EADDRNOTAVAIL, syscall.EADDRNOTAVAIL},
	} {
		errs := []error{tt.first, tt.second}
		ln, err := listenOn(addrs, 1, func(string, string) (net.Listener, error) {
			err := errs[0]
			errs = errs[1:]
			if err != nil {
				return nil, err
			}
			return net.Listen("tcp", "127.0.0.1:0")
		}, slog.New(slog.DiscardHandler))
		if !errors.Is(err, tt.want) || (ln == nil) != (err != nil) {
			t.Errorf("%s: got error %v, want %v", tt.name, err, tt.want)
		}
		if ln != nil {
			_ = ln.Close()
		}
	}
	if text := hint(syscall.EADDRNOTAVAIL, "taken"); !strings.Contains(text, "listen: 0.0.0.0") {
		t.Errorf("the error suggests no remedy: %s", text)
	}
}

func TestAPortIsServedOnEveryAddress(t *testing.T) {
	var all []net.Listener
	for range 2 {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, ln)
	}
	j := newMultiListener(all)
	for i, ln := range all {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		got, err := j.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if got.LocalAddr().String() != ln.Addr().String() {
			t.Errorf("connection %d was accepted on %s, not on the address that was dialled", i, got.LocalAddr())
		}
		c.Close()
		got.Close()
	}
	if err := j.Close(); err != nil {
		t.Error(err)
	}
	if _, err := j.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close returned %v, want net.ErrClosed", err)
	}
	if _, port, _ := net.SplitHostPort(j.Addr().String()); port != strconv.Itoa(all[0].Addr().(*net.TCPAddr).Port) {
		t.Errorf("Addr() = %s, want the address of the first listener", j.Addr())
	}
}
