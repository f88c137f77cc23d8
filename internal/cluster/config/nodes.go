package config

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	maxPort   = 65535
	maxEpoch  = 1_000_000_000
	maxAdmins = 64
	// adminIDs is the number of client ids, out of max_clients, that are reserved for administrators.
	adminIDs = 1024
)

// node returns the reader for one entry of the list "nodes".
func (p *parser) node(to *Node) reader {
	return func(path string, n *yaml.Node) {
		removed := field{name: "removed", read: p.value(yes(&to.Removed))}
		if n.Kind == yaml.MappingNode && len(n.Content) == 2 && n.Content[0].Value == removed.name {
			p.mapping(path, n, []field{removed})
			return
		}
		p.entry(&to.Host, &to.Port, field{name: "peer_port", read: p.value(port(&to.PeerPort))},
			field{name: "key", read: p.value(publicKey(&to.Key))})(path, n)
		if to.Port > 0 && p.lines[path+".peer_port"] == 0 {
			to.PeerPort = to.Port + peerPortOffset
			if to.PeerPort > maxPort {
				p.fail(n.Line, "%s.peer_port must be set, because its default of port + %d would be %d, "+
					"and the highest port is %d", path, peerPortOffset, to.PeerPort, maxPort)
			}
		}
	}
}

func (p *parser) client(to *Endpoint) reader { return p.entry(&to.Host, &to.Port) }

// entry returns the reader for a mapping that must have a host and a port, and may have the fields in more.
func (p *parser) entry(toHost *string, toPort *int, more ...field) reader {
	return func(path string, n *yaml.Node) {
		p.mapping(path, n, append(more, field{
			name: "host",
			read: p.host(toHost),
		}, field{
			name: "port",
			read: p.value(port(toPort)),
		}))
		for _, name := range []string{"host", "port"} {
			if n.Kind == yaml.MappingNode && p.lines[path+"."+name] == 0 {
				p.fail(n.Line, "%s.%s is missing; every entry needs a host and a port", path, name)
			}
		}
	}
}

func (p *parser) host(to *string) reader {
	read := p.value(func(v scalar) error {
		host, ip, ok := parseHost(v.text)
		switch {
		case !ok:
			return must("be a host name or an IP address, without a port or brackets")
		case ip.Zone() != "" && !rules.ValidZone(ip.Zone()):
			return must("be a valid address").
				withAdvice("the zone after %% must be the name or the number of a network interface, such as eth0")
		case ip.WithZone("").IsUnspecified():
			return must("be an address that others can connect to").
				withAdvice("to listen on all addresses, set %s to %s", keyListen, ip)
		}
		*to = host
		return nil
	})
	return func(path string, n *yaml.Node) {
		if n.Kind == yaml.SequenceNode {
			p.reject(path, n, must("be a host name or an IP address").withAdvice("write an IPv6 address without brackets"))
			return
		}
		read(path, n)
	}
}

// parseHost normalises a host name or IP address, so that equal hosts compare equal as strings. If s is a name, ip is
// the zero Addr.
func parseHost(s string) (host string, ip netip.Addr, ok bool) {
	ip, err := netip.ParseAddr(strings.Trim(s, "[]"))
	if err == nil {
		ip = ip.Unmap()
		return ip.String(), ip, true
	}
	host = strings.TrimSuffix(strings.ToLower(s), ".")
	return host, ip, isHostName(host)
}

// hostName matches what resolvers accept: labels of letters, digits, '-' and '_'.
var hostName = regexp.MustCompile(`^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?(\.|$))+$`)

// isHostName reports whether s is a valid host name. A name made up only of digits and dots is rejected, because it
// is a malformed IP address.
func isHostName(s string) bool {
	return len(s) <= 253 && hostName.MatchString(s) && !strings.HasSuffix(s, ".") && strings.Trim(s, "0123456789.") != ""
}

// yes reads a flag that can only be true. To turn the flag off, the key is omitted.
func yes(to *bool) func(scalar) error {
	return func(v scalar) error {
		if !strings.EqualFold(v.text, "true") && !strings.EqualFold(v.text, "yes") {
			return must("be true").withAdvice("omit the key to turn it off")
		}
		*to = true
		return nil
	}
}

func port(to *int) func(scalar) error { return integer{low: 1, high: maxPort, step: 1, field: to}.read }

// A privateKeyError reports that a setting contains a private key. Unlike other errors, it does not quote the value.
type privateKeyError struct{ setting string }

// Error implements error.
func (e privateKeyError) Error() string {
	return e.setting + " is a private key, which must never leave its file; " +
		"create a new key, since this one has been exposed, and use its public key here"
}

// Unwrap returns crypto.ErrPrivateKey.
func (privateKeyError) Unwrap() error { return crypto.ErrPrivateKey }

// publicKey reads a public key in any common format and normalises it.
func publicKey(to *string) func(scalar) error {
	return func(v scalar) error {
		key, err := crypto.ParsePublicKey(v.text)
		switch {
		case errors.Is(err, crypto.ErrPrivateKey):
			return err
		case err != nil:
			return must("be a public key").withAdvice("it is %v", err)
		}
		*to = crypto.FormatPublicKey(key)
		return nil
	}
}

func (p *parser) epoch(v scalar) error {
	n, err := v.decimal()
	if err != nil || n < 0 || n > maxEpoch {
		return v.mustBeBetween(0, maxEpoch)
	}
	p.config.Epoch = uint64(n)
	return nil
}

func clusterID(to *crypto.ClusterID) func(scalar) error {
	return func(v scalar) error {
		// Use the text regardless of its YAML type, because an id may look like a number.
		id, err := hex.DecodeString(v.text)
		if err != nil || len(id) != len(crypto.ClusterID{}) || slices.Max(id) == 0 {
			return must("consist of %d hexadecimal digits that are not all zero", 2*len(crypto.ClusterID{}))
		}
		*to = crypto.ClusterID(id)
		return nil
	}
}

// CheckAddresses returns an error if a replica has a non-loopback address, unless clients must sign their requests or
// insecure is set. If the replicas have no keys, anyone who knows the file can act as any of them. If only the
// replicas have keys, anyone can still send requests and read data. In both cases, only loopback addresses keep
// others out.
func (c *Config) CheckAddresses(insecure bool) error {
	if insecure || c.Signed() {
		return nil
	}
	why := "the replicas have no keys, so anyone who can reach them could pose as one of them; " +
		"create a cluster with keys with \"pbftd init\""
	if c.Keyed() {
		why = "clients have no keys, so anyone who can reach a replica could submit requests and read everything; " +
			"set client_auth to signature"
	}
	check := func(key, host string) error {
		if IsLoopback(host) {
			return nil
		}
		return fmt.Errorf("%s must be a loopback address (localhost, 127.0.0.0/8 or ::1), got %q: %s, "+
			"or pass --insecure if you trust the network", key, host, why)
	}
	for i, n := range c.Nodes {
		if n.Removed {
			continue
		}
		if err := check(fmt.Sprintf("%s[%d].host", keyNodes, i), n.Host); err != nil {
			return err
		}
	}
	if c.Listen != "" {
		return check(keyListen, c.Listen)
	}
	return nil
}

// IsLoopback reports whether a host always refers to the local machine.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}
