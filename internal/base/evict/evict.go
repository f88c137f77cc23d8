// Package evict decides who gives way when a shared limit is reached. Refusing the newcomer would let whoever fills the
// limit first lock everybody else out, so an item of the party that holds the most is evicted instead.
package evict

import (
	"iter"
	"net"
	"net/netip"
)

// Source returns the address range that one host controls: an IPv4 address or an IPv6 /64.
// Everything that is not an IP address counts as a single source.
func Source(a net.Addr) netip.Prefix {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Prefix{}
	}
	ip := at.Addr().Unmap().WithZone("")
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.Prefix(bits) // bits is in range.
	return p
}

// A Claim is the share of a limit that one item takes.
type Claim[P comparable] struct {
	Party  P
	Weight int64 // Weight is how much of the limit the item uses. An item with no weight is never chosen.
	Rank   int64 // Rank orders the items of one party: the highest is evicted first.
}

// Choose returns the item to evict. It finds the party with the greatest total weight, and picks that party's item with
// the highest rank. It returns false if no item has any weight.
func Choose[T any, P comparable](items iter.Seq[T], claim func(T) Claim[P]) (chosen T, ok bool) {
	type party struct {
		weight, rank int64
		first        T
	}
	parties := map[P]party{}
	for item := range items {
		c := claim(item)
		if c.Weight <= 0 {
			continue
		}
		p, seen := parties[c.Party]
		if !seen || c.Rank > p.rank {
			p.rank = c.Rank
			p.first = item
		}
		p.weight += c.Weight
		parties[c.Party] = p
	}
	var worst party
	for _, p := range parties {
		if p.weight > worst.weight || (p.weight == worst.weight && p.rank > worst.rank) {
			worst = p
		}
	}
	return worst.first, worst.weight > 0
}
