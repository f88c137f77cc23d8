package ui

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// DefaultAddress is a free port on the loopback interface.
const DefaultAddress = "127.0.0.1:0"

// PublicWarning is what a command prints if it serves the page on an address other than loopback.
const PublicWarning = "WARNING: other machines may be able to reach this page, and it does not use TLS. " +
	"Anyone who sees its traffic can read and submit with your key. Prefer loopback and an SSH tunnel."

// ParseAddress checks the value of --listen, and returns the address to listen on and its host. A port without a host
// means loopback rather than every interface, so that the key is never exposed by accident.
func ParseAddress(listen string) (addr, host string, err error) {
	text := listen
	if !strings.Contains(text, ":") {
		text = ":" + text
	}
	host, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return "", "", fmt.Errorf("--listen must be HOST:PORT or PORT, with a port between 0 and 65535, got %q", listen)
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), host, nil
}
