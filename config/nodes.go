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
	"github.com/pbft-go/pbft/internal/rules"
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
		removed := field{"removed", p.value(yes(&to.Removed))}
		if n.Kind == yaml.MappingNode && len(n.Content) == 2 && n.Content[0].Value == removed.name {
			p.mapping(path, n, []field{removed})
			return
		}
		p.entry(&to.Host, &to.Port, field{"peer_port", p.value(port(&to.PeerPort))},
			field{"key", p.value(publicKey(&to.Key))})(path, n)
		if to.Port > 0 && p.lines[path+".peer_port"] == 0 {
			to.PeerPort = to.Port + peerPortOffset
			if to.PeerPort > maxPort {
				p.fail(n.Line, path+".peer_port", "would be port+%d = %d, allowed are 1 to %d: set it",
					peerPortOffset, to.PeerPort, maxPort)
			}
		}
	}
}

func (p *parser) client(to *Endpoint) reader { return p.entry(&to.Host, &to.Port) }

// entry returns the reader for a mapping that must have a host and a port, and may have the fields in more.
func (p *parser) entry(toHost *string, toPort *int, more ...field) reader {
	return func(path string, n *yaml.Node) {
		p.mapping(path, n, append(more, field{"host", p.host(toHost)}, field{"port", p.value(port(toPort))}))
		for _, name := range []string{"host", "port"} {
			if n.Kind == yaml.MappingNode && p.lines[path+"."+name] == 0 {
				p.fail(n.Line, path+"."+name, "is missing, every entry needs host and port")
			}
		}
	}
}

func (p *parser) host(to *string) reader {
	read := p.value(func(v scalar) error {
		host, ip, ok := parseHost(v.text)
		switch {
		case !ok:
			return errors.New("allowed is a host name or an IP address, without port and brackets")
		case ip.Zone() != "" && !rules.ValidZone(ip.Zone()):
			return errors.New("but the zone after % must be the name or the number of a network interface, such as eth0")
		case ip.WithZone("").IsUnspecified():
			return fmt.Errorf("which others cannot dial: name an address of this host here, and %s under %s", ip, keyListen)
		}
		*to = host
		return nil
	})
	return func(path string, n *yaml.Node) {
		if n.Kind == yaml.SequenceNode {
			p.refuse(path, n, "must be a host name or an IP address; one of IPv6 stands without brackets")
			return
		}
		read(path, n)
	}
}

// parseHost normalises a host name or IP address, so that equal hosts compare equal as strings. If s is a name, ip is
// the zero Addr.
func parseHost(s string) (host string, ip netip.Addr, ok bool) {
	if ip, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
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
			return errors.New("allowed is true; leave the key out otherwise")
		}
		*to = true
		return nil
	}
}

func port(to *int) func(scalar) error {
	return func(v scalar) error {
		n, err := v.decimal()
		if err != nil || n < 1 || n > maxPort {
			return fmt.Errorf("allowed are 1 to %d%s", maxPort, v.inDigits(err))
		}
		*to = int(n)
		return nil
	}
}

// publicKey reads a public key in any common format and normalises it.
func publicKey(to *string) func(scalar) error {
	return func(v scalar) error {
		key, err := crypto.ParsePublicKey(v.text)
		if err == nil {
			*to = crypto.FormatPublicKey(key)
		}
		return err
	}
}

func (p *parser) epoch(v scalar) error {
	n, err := v.decimal()
	if err != nil || n < 0 || n > maxEpoch {
		return fmt.Errorf("allowed are 0 to %d%s", maxEpoch, v.inDigits(err))
	}
	p.config.Epoch = uint64(n)
	return nil
}

func clusterID(to *crypto.ClusterID) func(scalar) error {
	return func(v scalar) error {
		// Use the text regardless of its YAML type, because an id may look like a number.
		id, err := hex.DecodeString(v.text)
		if err != nil || len(id) != len(crypto.ClusterID{}) || slices.Max(id) == 0 {
			return fmt.Errorf("allowed are %d hexadecimal digits, not all zero", 2*len(crypto.ClusterID{}))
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
	why := "replicas have no keys in this configuration, so anyone who reaches them could pose as one " +
		"(\"pbftd init\" makes a cluster with keys)"
	if c.Keyed() {
		why = "clients have no keys in this configuration, so anyone who reaches a replica could order and read " +
			"everything (client_auth: signature)"
	}
	check := func(key, host string) error {
		if IsLoopback(host) {
			return nil
		}
		return fmt.Errorf("%s: is %q, allowed is loopback (localhost, 127.0.0.0/8, ::1): %s; "+
			"--insecure allows it in a network that you trust", key, host, why)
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
	return host == "localhost" || err == nil && ip.IsLoopback()
}
