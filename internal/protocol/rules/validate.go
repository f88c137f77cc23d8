package rules

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

// This file validates settings under version 1 and all later versions. Because settings are written by programs, it
// accepts only the canonical form and reports only the first problem.

var zoneName = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,32}$`)

// ValidZone reports whether the zone of an IPv6 address can be the name or the number of a
// network interface.
func ValidZone(zone string) bool { return zoneName.MatchString(zone) }

// A strictReader takes values from a map, and remembers the first problem that it encounters.
type strictReader struct {
	rest         map[string]string // the values that have not been taken yet
	placeholders bool              // whether missing addresses are replaced by placeholders
	owners       string            // the organisations, which only version 3 takes
	knowsKeys    bool              // whether it takes the settings for idempotency keys, as version 7 does
	err          error             // the first problem

	knowsOwnSpaces bool // whether it takes own_spaces, as version 10 does
}

// readVersioned validates settings that name a version of the rules, even an unknown one.
func readVersioned(values map[string]string, placeholders bool) (*Settings, error) {
	r := newStrictReader(values)
	r.placeholders = placeholders
	return r.settings()
}

// newStrictReader returns a reader that knows the settings of the version that values name.
func newStrictReader(values map[string]string) *strictReader {
	version := versionsIn(values).Rules
	r := &strictReader{rest: maps.Clone(values), knowsKeys: version >= KeysSince}
	r.knowsOwnSpaces = version >= OwnSpacesSince
	if version >= OrganisationsSince && values[OrganisationsName] != "" {
		r.owners = values[OrganisationsName]
		delete(r.rest, OrganisationsName)
	}
	return r
}

func (r *strictReader) settings() (*Settings, error) {
	s := &Settings{Organisations: r.owners}
	s.Versions.Rules = uint64(r.number(RulesVersionName, MaxVersion))
	if r.has(AppVersionName) {
		s.Versions.App = uint64(r.number(AppVersionName, MaxVersion))
	}
	if r.has(AdminQuorumName) {
		r.field(field{AdminQuorumName, integer{2, maxAdmins, 1, &s.AdminQuorum}})
	}
	s.Nodes = make([]Node, r.number("replicas", maxReplicas))
	for _, v := range protocolLimits() {
		r.take(v.Name, v.Value, func(text string) bool { return text == v.Value })
	}
	for _, f := range s.fields() {
		r.field(f)
	}
	if r.has("epoch") {
		s.Epoch = uint64(r.number("epoch", maxEpoch))
	}
	r.nodes(s.Nodes)
	for i := 0; i < maxAdmins && r.has(adminName(i)); i++ {
		s.Admins = append(s.Admins, r.key(adminName(i)))
	}
	s.Keys = r.keyLimits()
	s.OwnSpaces = r.ownSpaces()
	if r.err == nil && len(r.rest) > 0 {
		r.err = unknownSetting.Err(shorten(slices.Min(slices.Collect(maps.Keys(r.rest)))))
	}
	if r.err != nil {
		return nil, r.err
	}
	if err := cmp.Or(s.checkNodes(), s.checkAdmins(), s.checkWindow(), s.checkOwners()); err != nil {
		return nil, err
	}
	return s, nil
}

func (r *strictReader) has(name string) bool {
	_, ok := r.rest[name]
	return ok
}

// take removes a value, and records a problem if it is missing or not valid.
func (r *strictReader) take(name, requirement string, valid func(text string) bool) {
	text, ok := r.rest[name]
	delete(r.rest, name)
	switch {
	case r.err != nil:
	case !ok:
		r.err = missingSetting.Err(name)
	case !valid(text):
		r.err = mustBe.Err(name, requirement, shorten(text))
	}
}

func (r *strictReader) field(f field) {
	r.take(f.name, f.requirement(), f.read)
}

// number takes a number between 1 and high.
func (r *strictReader) number(name string, high int64) (n int) {
	r.field(field{name, integer{1, high, 1, &n}})
	return n
}

// key takes a public key. The error does not quote the value, which may be a private key.
func (r *strictReader) key(name string) string {
	key := r.rest[name]
	delete(r.rest, name)
	if r.err == nil && !v0.IsKey(key) {
		r.err = invalidKey.Err(name)
	}
	return key
}

// nodes takes the keys and addresses. If replicas have keys, one without a key has been removed.
func (r *strictReader) nodes(nodes []Node) {
	keyed := false
	for i := range nodes {
		keyed = keyed || r.has(nodeName(i, "key"))
	}
	for i := range nodes {
		n := &nodes[i]
		n.Removed = keyed && !r.has(nodeName(i, "key"))
		if n.Removed {
			continue
		}
		if keyed {
			n.Key = r.key(nodeName(i, "key"))
		}
		if r.placeholders {
			r.fill(nodeName(i, "host"), "127.0.0.1")
			r.fill(nodeName(i, "port"), strconv.Itoa(1024+2*i))
			r.fill(nodeName(i, "peer_port"), strconv.Itoa(1025+2*i))
		}
		n.Host = r.rest[nodeName(i, "host")]
		r.take(nodeName(i, "host"), aHost.With(), func(text string) bool {
			_, zone, hasZone := strings.Cut(text, "%")
			return v0.IsHost(text) && (!hasZone || ValidZone(zone))
		})
		n.Port = r.number(nodeName(i, "port"), maxPort)
		n.PeerPort = r.number(nodeName(i, "peer_port"), maxPort)
	}
}

// fill supplies a value if it is missing.
func (r *strictReader) fill(name, text string) {
	if !r.has(name) {
		r.rest[name] = text
	}
}

// shorten truncates a value that a refusal quotes.
func shorten(text string) string {
	const maxShown = 80
	if len(text) > maxShown {
		return shortened.With(text[:maxShown])
	}
	return text
}

// checkNodes checks the number of replicas, and that no two share an address or a key.
func (s *Settings) checkNodes() error {
	type address struct {
		host string
		port int
	}
	ports, keys, present := map[address]string{}, map[string]string{}, 0
	for i, n := range s.Nodes {
		if n.Removed {
			continue
		}
		present++
		if n.Host == "localhost" {
			n.Host = "127.0.0.1"
		}
		for j, key := range []string{"port", "peer_port"} {
			a := address{n.Host, []int{n.Port, n.PeerPort}[j]}
			if owner, taken := ports[a]; taken {
				return sharedPort.Err(owner, nodeName(i, key), a.port, a.host)
			}
			ports[a] = nodeName(i, key)
		}
		if owner, taken := keys[n.Key]; taken && n.Key != "" {
			return sharedKey.Err(owner, nodeName(i, "key"))
		}
		keys[n.Key] = nodeName(i, "key")
	}
	if present == 2 || present == 3 {
		return tooFewReplicas.Err(present)
	}
	return nil
}

// checkAdmins ensures that there is an administrator if and only if clients need keys, and that there are enough
// administrators to approve a change.
func (s *Settings) checkAdmins() error {
	switch {
	case s.AdminQuorum > max(CountAdmins(s.Admins), 1):
		return quorumExceeds.Err(CountAdmins(s.Admins), s.AdminQuorum)
	case !s.Signed() && len(s.Admins) > 0:
		return adminsNeedSignatures.Err()
	case !s.Signed():
	case len(s.Admins) == 0 || !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Key != "" }):
		return signaturesNeedKeys.Err()
	case s.MaxClients <= adminIDs:
		return noRoomForClients.Err(adminIDs, s.MaxClients)
	}
	return nil
}

// checkWindow checks the limits that depend on each other.
func (s *Settings) checkWindow() error {
	switch most := longestWindow(len(s.Nodes)); {
	case s.Window() > most:
		return windowExceeds.Err(most, len(s.Nodes), s.Window())
	case s.MaxCachedResult > s.ReplyBytes:
		return resultExceeds.Err(v0.SizeText(int64(s.ReplyBytes)), v0.SizeText(int64(s.MaxCachedResult)))
	}
	if least := 2 * int64(s.CheckpointInterval) * int64(s.MaxBatchBytes); int64(s.WindowBytes) < least {
		return batchesExceed.Err(v0.SizeText(least), v0.SizeText(int64(s.WindowBytes)))
	}
	return nil
}

// longestWindow returns how many batches a view change among n replicas can describe in 1 MiB.
func longestWindow(n int) int {
	const entry, vote, fixed = 64, 192, 256 // sizes in bytes
	return (mib - fixed - n*vote) / (entry * (n*freshDigests + 2))
}
