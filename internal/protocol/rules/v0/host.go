package v0

import (
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// hostName matches labels of letters, digits, '-' and '_'.
var hostName = regexp.MustCompile(`^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?(\.|$))+$`)

// host returns a parser for a host name or an IP address. The parser stores the canonical form in to.
func host(to *string) func(text string) error {
	return func(text string) error {
		if ip, ok := parseIP(strings.Trim(text, "[]")); ok {
			ip = ip.Unmap()
			if ip.IsUnspecified() {
				return anyHost.err(ip.String())
			}
			*to = ip.String()
			return nil
		}
		name := strings.TrimSuffix(unicode15.ToLower(text), ".")
		numeric := strings.Trim(name, "0123456789.") == "" // Such a name is a malformed IP address.
		if len(name) > 253 || !hostName.MatchString(name) || strings.HasSuffix(name, ".") || numeric {
			return badHost.err()
		}
		*to = name
		return nil
	}
}

// IsHost reports whether text is a host name or an IP address that others can dial, in canonical form.
func IsHost(text string) bool {
	var canonical string
	return host(&canonical)(text) == nil && canonical == text
}

// parseIP accepts what netip.ParseAddr accepts in Go 1.26. That function is not used
// because releases of Go have changed which addresses are valid.
func parseIP(s string) (netip.Addr, bool) {
	if b, ok := parseIPv4(s); ok {
		return netip.AddrFrom4([4]byte(b)), true
	}
	s, zone, hasZone := strings.Cut(s, "%")
	before, after, hasGap := strings.Cut(s, "::")
	head, headOK := parseGroups(before, !hasGap)
	tail, tailOK := parseGroups(after, true)
	gap := 16 - len(head) - len(tail)
	if !headOK || !tailOK || gap < 0 || hasGap != (gap > 0) || hasZone && zone == "" {
		return netip.Addr{}, false
	}
	var b [16]byte
	copy(b[:], head)
	copy(b[16-len(tail):], tail)
	return netip.AddrFrom16(b).WithZone(zone), true
}

// parseGroups returns the bytes of the groups on one side of the "::" in an IPv6 address.
// If the groups end the address, the last one may be an IPv4 address.
func parseGroups(s string, atEnd bool) (b []byte, ok bool) {
	if s == "" {
		return nil, true
	}
	groups := strings.Split(s, ":")
	for i, group := range groups {
		if v4, ok := parseIPv4(group); ok && atEnd && i == len(groups)-1 {
			return append(b, v4...), true
		}
		n, err := strconv.ParseUint(group, 16, 16)
		if err != nil || len(group) > 4 {
			return nil, false
		}
		b = append(b, byte(n>>8), byte(n))
	}
	return b, true
}

func parseIPv4(s string) (b []byte, ok bool) {
	for part := range strings.SplitSeq(s, ".") {
		n, err := strconv.ParseUint(part, 10, 8)
		if err != nil || !isDecimal(part) {
			return nil, false
		}
		b = append(b, byte(n))
	}
	return b, len(b) == 4
}
