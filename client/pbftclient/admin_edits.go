package pbftclient

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	defaultPort    = 30000 // defaultPort is the public port of a replica whose address has none.
	peerPortOffset = 100   // peerPortOffset is added to the public port to get the default peer port.
)

// An Edit is a change to a cluster's members or settings, for [Client.PlanEdit]. It is created by [AddReplica],
// [RemoveReplica], [ReplaceReplica], [MoveReplicas], [RecordAddresses], [ChangeKey], [SetValues], [AddOrganisation],
// [RemoveOrganisation] or [NameOrganisations].
type Edit struct {
	// apply modifies p.After, and checks that the cluster can cope with the change.
	apply func(m *members, p *Plan) error

	// ofReplica is set if the edit concerns an existing replica, which must not be able to delay it.
	ofReplica bool
}

// AddReplica adds the replica with the given public key at addr, which is HOST or HOST:PORT. If peerPort is 0, the peer
// port is the public port plus 100. The replica takes the lowest free index, and gets its vote once it has fetched the
// state.
func AddReplica(addr, key string, peerPort int) Edit {
	return Edit{apply: func(m *members, p *Plan) error {
		if i := m.joining(); i >= 0 {
			return fmt.Errorf("replica %d has no vote yet: start it, and wait until \"pbft member list\" shows that it votes", i)
		}

		next := p.After
		node, err := parseNode(next, addr, key, peerPort)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(next.Nodes, func(n config.Node) bool { return n.Removed })
		if i < 0 {
			i = len(next.Nodes)
			next.Nodes = append(next.Nodes, config.Node{})
		}
		next.Nodes[i] = node
		p.Replica = i
		p.NeedsStart = true
		return nil
	}}
}

// RemoveReplica removes a replica, which then stops by itself. The others keep their indexes.
func RemoveReplica(index int) Edit {
	return editReplica(index, func(m *members, p *Plan) error {
		p.After.Nodes[index] = config.Node{Removed: true}
		return m.checkWithout(index, m.votes(index))
	})
}

// ReplaceReplica replaces the replica at index with one that has the given address and public key. If peerPort is 0,
// the peer port stays the same if the public port does, and is otherwise the public port plus 100. For a replica that
// keeps its key and its data, see [MoveReplicas].
func ReplaceReplica(index int, addr, key string, peerPort int) Edit {
	return editReplica(index, func(m *members, p *Plan) error {
		if err := replaceNode(p.After, index, addr, key, peerPort); err != nil {
			return err
		}
		p.NeedsStart = true
		return m.checkWithout(index, false)
	})
}

// replaceNode gives the replica at index an address and a key. A peerPort of 0 selects the default.
func replaceNode(c *config.Config, index int, addr, key string, peerPort int) error {
	old := c.Nodes[index]
	c.Nodes[index] = config.Node{Removed: true} // Free the old key, which is kept if the replica moves with its disk.
	node, err := parseNode(c, addr, key, peerPort)
	if err != nil {
		return err
	}

	node.PeerPort = cmp.Or(peerPort, successorPeerPort(old, node.Port))
	c.Nodes[index] = node
	return nil
}

// successorPeerPort returns the default peer port of a replica with the given public port that takes the place of old.
func successorPeerPort(old config.Node, port int) int {
	if port == old.Port {
		return old.PeerPort
	}
	return port + peerPortOffset
}

// ChangeKey gives a replica a new public key. If key is empty, ChangeKey uses the next key that the replica itself
// reports. The replica reads that key from a file with the name of its key file plus the suffix ".next". A given key
// overrides whatever the replica reports, because the replica may be in the hands of a thief.
func ChangeKey(index int, key string) Edit {
	return editReplica(index, func(m *members, p *Plan) error {
		replica := &m.status[index]
		reported := replica.Claim.GetNextKey()
		switch {
		case key != "":
		case replica.Claim.GetNextKeyError() != "":
			return fmt.Errorf("replica %d cannot read its next key: %s\nits operator must repair that file first",
				index, escape.Printable(replica.Claim.GetNextKeyError()))
		case replica.Err != nil:
			return fmt.Errorf("replica %d does not answer, so its next key is unknown: %s\nstart it; "+
				"if it has lost its key, make a new one on its host and run \"pbft member key %[1]d KEY\"",
				index, escape.Printable(replica.Err.Error()))
		case reported == "":
			return fmt.Errorf("replica %d has no next key: run \"pbft member rekey\" on its host", index)
		}

		next, err := parseKey(p.After, cmp.Or(key, reported))
		if err != nil {
			return err
		}
		p.After.Nodes[index].Key = next
		p.NeedsStart = reported != next

		// A replica that switches keys while it runs is never missing, so the others need not form a quorum without it.
		if !p.NeedsStart && replica.takesPart() {
			return nil
		}
		return m.checkWithout(index, false)
	})
}

// SetValues changes values on which all replicas agree, such as max_clients or admin_quorum. Names and values are
// written as in the configuration file, except that the keys in admins are separated by commas.
//
// If the values add administrators while admin_quorum is 1, and do not name that setting, it rises to a quorum of them.
// For two administrators, it must be named.
func SetValues(values ...config.Value) Edit {
	return Edit{apply: func(m *members, p *Plan) error {
		for _, v := range values {
			if err := p.After.SetAgreed(v.Name, v.Value); err != nil {
				return markedError{error: err, mark: ErrInvalid}
			}
		}

		if !slices.ContainsFunc(values, func(v config.Value) bool { return v.Name == rules.AdminQuorumName }) {
			if err := founding.ChooseQuorum(p.Before, p.After); err != nil {
				return markedError{error: err, mark: ErrInvalid}
			}
		}
		return m.checkAdmins(p.After)
	}}
}

// editReplica returns an Edit of an existing replica.
func editReplica(index int, apply func(*members, *Plan) error) Edit {
	return Edit{ofReplica: true, apply: func(m *members, p *Plan) error {
		if err := checkIndex(p.After, index); err != nil {
			return err
		}
		p.Replica = index
		return apply(m, p)
	}}
}

func checkIndex(c *config.Config, index int) error {
	if index < 0 || index >= len(c.Nodes) || c.Nodes[index].Removed {
		return invalidf("the cluster has no replica %d; \"pbft member list\" shows the indexes", index)
	}
	return nil
}

// parseNode parses the address and the key of a new replica. A peerPort of 0 selects the default.
func parseNode(c *config.Config, addr, key string, peerPort int) (node config.Node, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
		port = strconv.Itoa(defaultPort)
	}
	node.Port, err = strconv.Atoi(port)
	if err != nil || host == "" {
		return node, invalidf("the address must be HOST or HOST:PORT, got %q", addr)
	}
	node.PeerPort = cmp.Or(peerPort, node.Port+peerPortOffset)

	// Addresses are compared as text, so each host must have a single spelling.
	node.Host = strings.TrimSuffix(strings.ToLower(host), ".")
	if ip, err := netip.ParseAddr(host); err == nil {
		node.Host = ip.Unmap().String()
	}

	node.Key, err = parseKey(c, key)
	return node, err
}

// parseKey parses a key for a replica, which no other replica may have.
func parseKey(c *config.Config, text string) (string, error) {
	public, err := crypto.ParsePublicKey(text)
	if err != nil {
		return "", invalidf("the key is %w", err)
	}

	key := crypto.FormatPublicKey(public)
	if i := slices.IndexFunc(c.Nodes, func(n config.Node) bool { return n.Key == key }); i >= 0 {
		return "", fmt.Errorf("the key already belongs to replica %d, and every replica needs a key of its own", i)
	}
	return key, nil
}
