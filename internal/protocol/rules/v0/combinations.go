package v0

import "slices"

// checkCombinations checks that the values are consistent with each other. Each must already be valid on its own.
func (v *validator) checkCombinations() {
	v.checkCount()
	v.checkPorts()
	v.checkKeys()
	v.checkClients()
	if len(v.problems) > 0 {
		return
	}
	v.checkViewChange()
	v.checkBytes()
}

// failField records a problem with a field, quoting the field's value.
func (v *validator) failField(name, problem string) {
	for _, f := range v.settings.fields() {
		if f.name != name {
			continue
		}
		value := f.text()
		if v.in.fields[name] == nil {
			value = defaultValue.with(value)
		}
		v.fail(name, valueIs.with(value, problem))
	}
}

func (v *validator) checkCount() {
	n := 0
	for _, node := range v.settings.Nodes {
		if !node.Removed {
			n++
		}
	}
	if n == 2 || n == 3 {
		v.fail("nodes", noFaultTolerated.with(n, maxReplicas))
	}
}

// checkPorts refuses two listeners on one address.
func (v *validator) checkPorts() {
	type address struct {
		host string
		port int
	}
	owners := map[address]string{}
	claim := func(name string, a address) {
		if a.host == "localhost" {
			a.host = "127.0.0.1"
		}
		if owner, taken := owners[a]; taken {
			v.fail(name, portTwice.with(a.port, owner, a.port, a.host))
			return
		}
		owners[a] = name
	}
	for i, n := range v.settings.Nodes {
		if !n.Removed {
			claim(nodeName(i, "port"), address{n.Host, n.Port})
			claim(nodeName(i, "peer_port"), address{n.Host, n.PeerPort})
		}
	}
}

// checkKeys refuses two replicas with one key.
func (v *validator) checkKeys() {
	nodes := v.settings.Nodes
	for i, n := range nodes {
		first := slices.IndexFunc(nodes, func(other Node) bool { return other.Key == n.Key })
		if n.Key != "" && first < i {
			v.fail(nodeName(i, "key"), keyTwice.with(nodeName(first, "key")))
		}
	}
}

// checkClients ensures that there is an administrator if and only if clients need keys.
func (v *validator) checkClients() {
	s := v.settings
	switch {
	case !s.Signed() && len(s.Admins) > 0:
		v.fail("admins", adminsUnused.with())
	case !s.Signed():
	case !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Key != "" }):
		v.failField("client_auth", needsReplicaKeys.with())
	case len(s.Admins) == 0:
		v.failField("client_auth", needsAdmins.with())
	case s.MaxClients <= adminIDs:
		v.failField("max_clients", tooFewClients.with(adminIDs+1, adminIDs))
	}
}

// checkViewChange ensures that the largest view-change message fits into 1 MiB. If the checkpoint interval was not
// given, its default is lowered rather than refused.
func (v *validator) checkViewChange() {
	s, n := v.settings, len(v.settings.Nodes)
	most := longestWindow(n)
	if s.Window() <= most {
		return
	}
	interval := most / s.WindowCheckpoints
	if v.in.fields["ckpt_interval"] == nil {
		s.CheckpointInterval = interval
		return
	}
	v.failField("ckpt_interval", windowTooLong.with(s.Window(), s.WindowCheckpoints, n, most, interval))
}

// checkBytes makes sure that two checkpoint intervals of full batches fit into the window.
// It lowers max_batch_bytes if necessary, which checkCanonical then refuses.
func (v *validator) checkBytes() {
	s := v.settings
	if s.MaxCachedResult > s.ReplyBytes {
		v.failField("max_cached_result", resultTooLarge.with(SizeText(int64(s.ReplyBytes))))
	}
	most := s.WindowBytes / (2 * s.CheckpointInterval)
	if most < minBatchBytes {
		least := 2 * int64(s.CheckpointInterval) * minBatchBytes
		v.failField("window_bytes", windowTooSmall.with(most, s.CheckpointInterval, SizeText(minBatchBytes), SizeText(least)))
		return
	}
	s.MaxBatchBytes = min(s.MaxBatchBytes, most)
}

// longestWindow returns how many batches a view change among n replicas can describe in 1 MiB.
func longestWindow(n int) int {
	const entry, vote, fixed = 64, 192, 256 // sizes in bytes
	return (mib - fixed - n*vote) / (entry * (n*freshDigests + 2))
}
