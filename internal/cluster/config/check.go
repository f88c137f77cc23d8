package config

import (
	"fmt"
	"net"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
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
	p.checkPrograms()
	p.checkOwners()
	p.checkKeyLimits()
	p.checkOwnSpaces()
	p.checkViewChange()
	p.checkBytes()
	p.checkPending()
	p.lowerPipeline()
}

func (p *parser) checkCount() {
	line := p.lines[keyNodes]
	switch n := p.config.NumReplicas(); {
	case n == 0:
		p.fail(line, "%s must list between 4 and %d replicas, or 1 for experiments, got none", keyNodes, MaxNodes)
	case n == 2 || n == 3:
		p.fail(line, "%s must list between 4 and %d replicas, or 1 for experiments, got %d; "+
			"fewer than 4 cannot tolerate any fault", keyNodes, MaxNodes, n)
	case len(p.config.Nodes) > MaxNodes:
		p.fail(line, "%s must have at most %d entries, got %d", keyNodes, MaxNodes, len(p.config.Nodes))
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
			key += " (the default)"
		}
		u := use{key: entry + "." + key, line: line}
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		if first, ok := taken[addr]; ok {
			p.fail(u.line, "%s is %d, but %s is already used by %s%s",
				u.key, port, addr, first.key, p.onLine(first.line))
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
	c := p.config
	n := len(p.config.Nodes)
	most := (maxViewChangeBytes - fixed - n*vote) / (entry * (n*protocol.M + 2))
	if c.Window() <= most {
		return
	}
	interval := most / c.WindowCheckpoints
	if p.lines["ckpt_interval"] > 0 {
		p.rejectKey("ckpt_interval", must("be at most %d while window_checkpoints is %d", interval, c.WindowCheckpoints).
			withAdvice("a view change among %d replicas can describe a window of at most %d batches", n, most))
		return
	}
	p.note("the default of ckpt_interval was lowered from %d to %d, "+
		"because a view change among %d replicas can describe a window of at most %d batches",
		c.CheckpointInterval, interval, n, most)
	c.CheckpointInterval = interval
}

// checkBytes makes sure that two checkpoint intervals of full batches fit into the
// window. Otherwise the window could fill up before a checkpoint advances it.
func (p *parser) checkBytes() {
	c := p.config
	if c.MaxCachedResult > c.ReplyBytes {
		p.rejectKey("max_cached_result", must("be at most reply_bytes (%s)", bytesText(int64(c.ReplyBytes))))
	}
	most := c.WindowBytes / (2 * c.CheckpointInterval)
	if most < minBatchBytes {
		p.rejectKey("window_bytes", must("be at least %s", bytesText(2*int64(c.CheckpointInterval)*minBatchBytes)).
			withAdvice("it must hold two checkpoint intervals of %d batches, and each batch needs at least %s",
				c.CheckpointInterval, bytesText(minBatchBytes)))
		return
	}
	if c.MaxBatchBytes > most {
		p.note("max_batch_bytes was lowered from %s to %s, "+
			"because window_bytes (%s) must hold two checkpoint intervals of %d batches",
			bytesText(int64(c.MaxBatchBytes)), bytesText(int64(most)), bytesText(int64(c.WindowBytes)), c.CheckpointInterval)
		c.MaxBatchBytes = most
	}
}

// checkPending ensures that the largest group and the largest request fit into the queue of pending requests. Each of
// the n replicas is given only 1/n of that queue.
func (p *parser) checkPending() {
	c := p.config
	n := len(p.config.Nodes)
	if least := n * request.MaxGroup; c.MaxPending < least {
		p.rejectKey("max_pending", must("be at least %d", least).
			withAdvice("each of the %d replicas needs room for a group of %d requests", n, request.MaxGroup))
	}
	batch := bytesText(int64(c.MaxBatchBytes))
	if least := int64(n) * int64(c.MaxBatchBytes); int64(c.MaxPendingBytes) < least {
		p.rejectKey("max_pending_bytes", must("be at least %s", bytesText(least)).
			withAdvice("each of the %d replicas needs room for max_batch_bytes (%s)", n, batch))
	}
	if c.ClientPendingBytes < c.MaxBatchBytes {
		p.rejectKey("client_pending_bytes", must("be at least max_batch_bytes (%s)", batch))
	}
	if c.StatusBudget < c.MaxBatchBytes {
		p.rejectKey("status_budget", must("be at least max_batch_bytes (%s)", batch).
			withAdvice("otherwise a lost batch could not be sent again"))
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
		p.note("pipeline was lowered from %d to %d, which is the window of %d batches minus one checkpoint interval",
			c.Pipeline, most, c.Window())
		c.Pipeline = most
	}
	if c.Depth > c.Pipeline {
		p.note("depth was lowered from %d to %d, because it cannot exceed pipeline", c.Depth, c.Pipeline)
		c.Depth = c.Pipeline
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
		p.fail(p.lines[keyAdmins], "%s has no effect while client_auth is %s; set client_auth to %s",
			keyAdmins, c.ClientAuth, Signature)
	case !c.Signed() && c.AdminQuorum > 1:
		p.rejectKey(rules.AdminQuorumName, must("be 1 while client_auth is %s", c.ClientAuth).
			withAdvice("there are no administrators unless client_auth is %s", Signature))
	case !c.Signed():
	case !c.Keyed():
		p.fail(p.lines["client_auth"], "client_auth is %s, which requires replicas with keys; "+
			"add a key to every entry under %s", Signature, keyNodes)
	case len(c.Admins) == 0:
		p.fail(p.lines["client_auth"], "client_auth is %s, which requires an administrator "+
			"who can grant rights to clients; add a public key under %s", Signature, keyAdmins)
	case len(c.Admins) > maxAdmins:
		p.fail(p.lines[keyAdmins], "%s must list at most %d keys, got %d", keyAdmins, maxAdmins, len(c.Admins))
	case c.AdminQuorum > rules.CountAdmins(c.Admins):
		p.rejectKey(rules.AdminQuorumName,
			must("be at most the number of distinct keys under %s, which is %d", keyAdmins, rules.CountAdmins(c.Admins)))
	case c.MaxClients <= adminIDs:
		p.rejectKey("max_clients", must("be at least %d while client_auth is %s", adminIDs+1, Signature).
			withAdvice("%d client ids are reserved for administrators", adminIDs))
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
			p.fail(p.lines[at], "%s is the same as %s%s; every replica needs a key of its own",
				at, keyOfNode(first), p.onLine(p.lines[keyOfNode(first)]))
		default:
			owner[node.Key] = i
		}
	}
	for i, node := range p.config.Nodes {
		if node.Key == "" && !node.Removed && len(owner) > 0 {
			entry := fmt.Sprintf("%s[%d]", keyNodes, i)
			p.fail(p.lines[entry], "%s is missing; either all replicas must have a key, or none", keyOfNode(i))
		}
	}
}

func keyOfNode(i int) string  { return fmt.Sprintf("%s[%d].key", keyNodes, i) }
func keyOfAdmin(i int) string { return fmt.Sprintf("%s[%d]", keyAdmins, i) }
