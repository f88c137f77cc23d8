package pbftclient

import (
	"fmt"
	"net"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Move gives a replica a new address.
type Move struct {
	Index int
	Addr  string // Addr is HOST or HOST:PORT.

	// If PeerPort is 0, the peer port stays the same if the public port does, and is otherwise the public port plus 100.
	PeerPort int
}

// MoveReplicas gives any number of replicas new addresses in one change. They keep their keys and their data. A replica
// that still runs at its old address stops by itself, so the others must form a quorum.
func MoveReplicas(moves ...Move) Edit {
	return Edit{ofReplica: true, apply: func(m *members, p *Plan) error {
		var named, stopping quorum.Set
		for _, move := range moves {
			i := move.Index
			if err := checkIndex(p.After, i); err != nil {
				return err
			}
			if named.Has(i) {
				return invalidf("replica %d is given two addresses: name it only once", i)
			}
			named = named.With(i)

			old := p.After.Nodes[i]
			if err := replaceNode(p.After, i, move.Addr, old.Key, move.PeerPort); err != nil {
				return err
			}
			if node := p.After.Nodes[i]; node != old && !m.hasArrived(i, node) {
				stopping = stopping.With(i)
			}
		}

		if len(moves) == 1 {
			p.Replica = moves[0].Index
		}
		p.NeedsStart = stopping != 0

		err := m.checkRemaining(p.After)
		if err != nil && stopping.Len() > 1 {
			return notYetError{fmt.Errorf("%s are not known to run at the new addresses, and the others are no quorum: "+
				"move one at a time, or follow \"Change all addresses\" in docs/members.md", quorum.Names(stopping))}
		}
		return err
	}}
}

// RecordAddresses records the new addresses of all replicas that have been moved by editing the configuration files.
// It takes them from the client's own configuration, but only if f+1 voters use them too, so it never records a tunnel.
func RecordAddresses() Edit {
	return Edit{ofReplica: true, apply: func(m *members, p *Plan) error {
		diagnosis := examine(m.view, m.status, 0)

		var moves []Move
		for i := range diagnosis.StaleAddresses().All() {
			own := m.view.Known.Routes(i)[0]
			ownHost, _, _ := net.SplitHostPort(own.Addr)
			dialled := diagnosis.Dialled(i)
			host, port, _ := net.SplitHostPort(dialled) // A malformed address has no host, and is refused below.

			// A client that was given no configuration file does not know the peer ports.
			if host != ownHost || (own.PeerAddr != "" && own.PeerAddr != dialled) {
				return fmt.Errorf("the replicas reach the peer port of replica %d at %s, but this client's configuration "+
					"has another address: put the new one there first", i, escape.Printable(dialled))
			}

			peerPort, _ := strconv.Atoi(port)
			moves = append(moves, Move{Index: i, Addr: own.Addr, PeerPort: peerPort})
		}
		return MoveReplicas(moves...).apply(m, p)
	}}
}

// hasArrived reports whether replica i already runs with the entry that a change gives it, and so will not stop.
func (m *members) hasArrived(i int, node config.Node) bool {
	old := m.Config.Nodes[i]

	// The replicas do not report public ports, so a move shows only if it affects the peer port's address too.
	if node.Key != old.Key || node.PeerAddr() == old.PeerAddr() || !m.status[i].takesPart() {
		return false
	}
	return examine(m.view, m.status, 0).Dialled(i) == node.PeerAddr()
}
