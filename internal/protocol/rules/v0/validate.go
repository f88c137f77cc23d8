package v0

import (
	"encoding/hex"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// maxProblems is the maximum number of problems that one refusal lists. Any others are only counted.
const maxProblems = 20

// A validator turns an input into settings, and collects its problems.
type validator struct {
	in       *input
	settings *Settings
	problems []string
}

// readValues reads every value on its own, in the alphabetical order of the names.
func (v *validator) readValues() {
	steps := map[string]func(){
		"admins":     v.readAdmins,
		"cluster_id": v.checkClusterID,
		"epoch":      v.readEpoch,
		"nodes":      v.readNodes,
	}
	for _, f := range v.settings.fields() {
		steps[f.name] = func() { v.read(f.name, v.in.fields[f.name], f.read) }
	}
	for _, name := range slices.Sorted(maps.Keys(steps)) {
		steps[name]()
	}
}

func (v *validator) readAdmins() {
	for i, s := range v.in.admins {
		var key string
		v.read(adminName(i), s, publicKey(&key))
		v.settings.Admins = append(v.settings.Admins, key)
	}
}

func (v *validator) checkClusterID() {
	if id := v.in.cluster; id == (crypto.ClusterID{}) {
		v.fail("cluster_id", valueIs.with(unicode15.Quote(hex.EncodeToString(id[:])), zeroClusterID.with()))
	}
}

func (v *validator) readEpoch() {
	var epoch int
	v.read("epoch", v.in.fields["epoch"], inRange(0, maxEpoch, &epoch))
	v.settings.Epoch = uint64(epoch)
}

func (v *validator) readNodes() {
	for i, entry := range v.in.nodes {
		n := Node{Removed: entry == nil}
		v.read(nodeName(i, "host"), entry["host"], host(&n.Host))
		v.read(nodeName(i, "key"), entry["key"], publicKey(&n.Key))
		v.read(nodeName(i, "peer_port"), entry["peer_port"], inRange(1, maxPort, &n.PeerPort))
		v.read(nodeName(i, "port"), entry["port"], inRange(1, maxPort, &n.Port))
		v.settings.Nodes = append(v.settings.Nodes, n)
	}
}

// read passes a value to parse, unless it is missing, and records the problem if there is one.
func (v *validator) read(name string, s *scalar, parse func(text string) error) {
	if s == nil {
		return
	}
	err := parse(unicode15.TrimSpace(s.value))
	switch {
	case err == nil:
	case errors.Is(err, errPrivateKey): // The message must not reveal the key.
		v.fail(name, err.Error())
	case oddIn(s.value) != "":
		v.fail(name, valueIs.with(s.describe(), holdsOddity.with(oddIn(s.value))))
	default:
		v.fail(name, valueIs.with(s.describe(), err.Error()))
	}
}

func (v *validator) fail(name, problem string) {
	v.problems = append(v.problems, problemLine.with(name, problem))
}

// lineNumbers matches the line numbers that the original release stripped from the problems it found in the YAML file.
// No text contains a line number any more, but the stripping also affects the values that the texts quote.
var lineNumbers = regexp.MustCompile(`(agreed values):\d+| in line \d+`)

// err returns the problems as one error with a line for each, or nil if there are none.
func (v *validator) err() error {
	lines := v.problems
	if len(lines) == 0 {
		return nil
	}
	if more := len(lines) - maxProblems; more > 0 {
		lines = append(lines[:maxProblems:maxProblems], moreProblems.with(more))
	}
	return errors.New(lineNumbers.ReplaceAllString(strings.Join(lines, "\n"), "$1"))
}
