package config

import (
	"fmt"
	"net"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
)

// maxViewChangeBytes is the maximum size of a view-change message.
const maxViewChangeBytes = mib

// check validates combinations of values. It assumes that each individual value is in range.
func (p *parser) check() {
	p.checkCount()
	p.checkPorts()
	p.checkKeys()
	p.checkClients()
	if len(p.errs) > 0 {
		return
	}
	if p.config.ClusterID == (crypto.ClusterID{}) {
		p.config.ClusterID = clusterIDOf(p.config.Nodes)
	}
	p.checkVersions()
	p.checkViewChange()
	p.checkBytes()
	p.checkPending()
	p.lowerPipeline()
}

func (p *parser) checkCount() {
	line := p.lines[keyNodes]
	switch n := p.config.Present(); {
	case n == 0:
		p.fail(line, keyNodes, "is an empty list, needs 1 replica to try things out, or 4 to %d", MaxNodes)
	case n == 2 || n == 3:
		p.fail(line, keyNodes, "%d replicas tolerate no faulty one, and any that stops would stop them all: "+
			"n replicas tolerate (n-1)/3, so use 1 to try things out, or 4 to %d", n, MaxNodes)
	case len(p.config.Nodes) > MaxNodes:
		p.fail(line, keyNodes, "%d replicas, the most allowed is %d", len(p.config.Nodes), MaxNodes)
	}
}

// checkPorts refuses two listeners on one address.
func (p *parser) checkPorts() {
	type use struct {
		key  string
		line int
	}
	taken := map[string]use{}
	claim := func(host string, port int, entry, key string) {
		if host == "localhost" {
			host = "127.0.0.1"
		}
		line := p.lines[entry+"."+key]
		if line == 0 { // a default value
			line = p.lines[entry]
			key += " (default)"
		}
		u := use{entry + "." + key, line}
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		if first, ok := taken[addr]; ok {
			p.fail(u.line, u.key, "is %d, but %s in line %d is port %d on %s too: every port of a host may be used once",
				port, first.key, first.line, port, host)
			return
		}
		taken[addr] = u
	}
	for i, n := range p.config.Nodes {
		if n.Removed {
			continue
		}
		entry := fmt.Sprintf("%s[%d]", keyNodes, i)
		claim(n.Host, n.Port, entry, "port")
		claim(n.Host, n.PeerPort, entry, "peer_port")
	}
	for i, e := range p.config.Clients {
		claim(e.Host, e.Port, fmt.Sprintf("%s[%d]", keyClients, i), "port")
	}
}

// checkViewChange ensures that the largest possible view-change message fits within maxViewChangeBytes. For each
// sequence number in the window, the message has at most one entry in P and n*M+1 entries in Q. It also has some
// fixed fields and a certificate of at most n votes. The sizes assumed here are upper bounds for both the canonical
// encoding and protobuf.
func (p *parser) checkViewChange() {
	const entry, vote, fixed = 64, 192, 256
	c, n := p.config, len(p.config.Nodes)
	most := (maxViewChangeBytes - fixed - n*vote) / (entry * (n*protocol.M + 2))
	if c.Window() <= most {
		return
	}
	interval := most / c.WindowCheckpoints
	if p.lines["ckpt_interval"] > 0 {
		p.failKey("ckpt_interval", "makes a window of %d batches with window_checkpoints, %d: "+
			"a view change among %d replicas describes at most %d, so the most allowed is %d",
			c.Window(), c.WindowCheckpoints, n, most, interval)
		return
	}
	p.note("ckpt_interval is %d by default, not %d: "+
		"a view change among %d replicas describes a window of at most %d batches",
		interval, c.CheckpointInterval, n, most)
	c.CheckpointInterval = interval
}

// checkBytes makes sure that two checkpoint intervals of full batches fit into the
// window. Otherwise the window could fill up before a checkpoint advances it.
func (p *parser) checkBytes() {
	c := p.config
	if c.MaxCachedResult > c.ReplyBytes {
		p.failKey("max_cached_result", "must be at most reply_bytes, %s", bytesText(int64(c.ReplyBytes)))
	}
	most := c.WindowBytes / (2 * c.CheckpointInterval)
	if most < minBatchBytes {
		p.failKey("window_bytes", "leaves %d bytes for each batch of two checkpoint intervals of %d batches, needs %s: "+
			"allowed are %s and more",
			most, c.CheckpointInterval, bytesText(minBatchBytes), bytesText(2*int64(c.CheckpointInterval)*minBatchBytes))
		return
	}
	if c.MaxBatchBytes > most {
		p.note("max_batch_bytes lowered from %d to %d: window_bytes, %d, must hold two checkpoint intervals of %d batches",
			c.MaxBatchBytes, most, c.WindowBytes, c.CheckpointInterval)
		c.MaxBatchBytes = most
	}
}

// checkPending ensures that the largest group and the largest request fit into the queue of pending requests, of
// which each backup may fill only one n-th.
func (p *parser) checkPending() {
	c, n := p.config, len(p.config.Nodes)
	if least := n * request.MaxGroup; c.MaxPending < least {
		p.failKey("max_pending", "must be at least %d: each of %d replicas needs room for a group of %d",
			least, n, request.MaxGroup)
	}
	batch := bytesText(int64(c.MaxBatchBytes))
	if least := int64(n) * int64(c.MaxBatchBytes); int64(c.MaxPendingBytes) < least {
		p.failKey("max_pending_bytes", "must be at least %s: each of %d replicas needs room for max_batch_bytes, %s",
			bytesText(least), n, batch)
	}
	if c.ClientPendingBytes < c.MaxBatchBytes {
		p.failKey("client_pending_bytes", "must be at least max_batch_bytes, %s", batch)
	}
	if c.StatusBudget < c.MaxBatchBytes {
		p.failKey("status_budget", "must be at least max_batch_bytes, %s: a lost batch could not be repaired", batch)
	}
}

// lowerPipeline chooses the default depth, and lowers the pipeline and the depth if necessary. It keeps one
// checkpoint interval of the window in reserve, to give the next checkpoint time to become stable.
func (p *parser) lowerPipeline() {
	c := p.config
	c.FixedDepth = p.lines["depth"] != 0
	if !c.FixedDepth && c.Durability == Disk {
		c.Depth = diskDepth
	}
	if most := c.Window() - c.CheckpointInterval; c.Pipeline > most {
		p.note("pipeline lowered from %d to %d: the window of %d batches less one checkpoint interval",
			c.Pipeline, most, c.Window())
		c.Pipeline = most
	}
	if c.Depth > c.Pipeline {
		p.note("depth lowered from %d to %d, the pipeline", c.Depth, c.Pipeline)
		c.Depth = c.Pipeline
	}
}

// failKey reports a problem with a key, quoting its current value.
func (p *parser) failKey(name, format string, args ...any) {
	for _, k := range keysOf(p.config) {
		if k.name != name {
			continue
		}
		value := k.kind.text()
		if p.lines[name] == 0 {
			value += " (default)"
		}
		p.fail(p.lines[name], name, "is %s, %s", value, fmt.Sprintf(format, args...))
	}
}

func (p *parser) note(format string, args ...any) {
	p.config.Notes = append(p.config.Notes, fmt.Sprintf(format, args...))
}

// checkClients makes sure that there is an administrator if clients need keys.
func (p *parser) checkClients() {
	c := p.config
	switch {
	case !c.Signed() && len(c.Admins) > 0:
		p.fail(p.lines[keyAdmins], keyAdmins, "has no meaning while client_auth is %s: write client_auth: %s",
			c.ClientAuth, Signature)
	case !c.Signed() && c.AdminQuorum > 1:
		p.failKey(rules.AdminQuorumName, "but there are no administrators while client_auth is %s: write client_auth: %s",
			c.ClientAuth, Signature)
	case !c.Signed():
	case !c.Keyed():
		p.failKey("client_auth", "which needs replicas with keys: give every one under %s its key", keyNodes)
	case len(c.Admins) == 0:
		p.failKey("client_auth", "which needs somebody who lets clients in: put a public key under %s", keyAdmins)
	case len(c.Admins) > maxAdmins:
		p.fail(p.lines[keyAdmins], keyAdmins, "%d keys, the most allowed are %d", len(c.Admins), maxAdmins)
	case c.AdminQuorum > rules.CountAdmins(c.Admins):
		p.failKey(rules.AdminQuorumName, "but must be at most the number of distinct keys under %s, which is %d",
			keyAdmins, rules.CountAdmins(c.Admins))
	case c.MaxClients <= adminIDs:
		p.failKey("max_clients", "must be at least %d with client_auth: %s, since %d are kept for %s",
			adminIDs+1, Signature, adminIDs, keyAdmins)
	}
}

// checkKeys makes sure that either all replicas have distinct keys or none has one.
func (p *parser) checkKeys() {
	owner := map[string]int{}
	for i, node := range p.config.Nodes {
		at := keyOfNode(i)
		first, twice := owner[node.Key]
		switch {
		case node.Key == "":
		case twice:
			p.fail(p.lines[at], at, "is that of %s in line %d too: every replica needs a key of its own",
				keyOfNode(first), p.lines[keyOfNode(first)])
		default:
			owner[node.Key] = i
		}
	}
	for i, node := range p.config.Nodes {
		if node.Key == "" && !node.Removed && len(owner) > 0 {
			entry := fmt.Sprintf("%s[%d]", keyNodes, i)
			p.fail(p.lines[entry], keyOfNode(i), "is missing: either all replicas have a key, or none")
		}
	}
}

func keyOfNode(i int) string { return fmt.Sprintf("%s[%d].key", keyNodes, i) }
