package v0

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// The release that defined version 0 validated settings by writing them to a YAML file with sorted keys and then
// loading that file. This explains the order in which problems are reported, and the way they quote values.

// input holds the values to be validated, arranged as in that file.
type input struct {
	cluster crypto.ClusterID
	admins  []*scalar
	nodes   []map[string]*scalar // each replica's values by key, or nil if it was removed
	fields  map[string]*scalar   // the fields that were given, and the epoch
}

// newInput selects the values that apply to n replicas. It leaves the others to checkCanonical.
func newInput(cluster crypto.ClusterID, values map[string]string, n int) *input {
	in := &input{cluster: cluster, nodes: make([]map[string]*scalar, n)}
	in.fields = map[string]*scalar{"epoch": newScalar(cmp.Or(values["epoch"], "0"))}
	for _, f := range new(Settings).fields() {
		if v, ok := values[f.name]; ok {
			in.fields[f.name] = newScalar(v)
		}
	}
	for i := range maxAdmins {
		if v, ok := values[adminName(i)]; ok {
			in.admins = append(in.admins, newScalar(v))
		}
	}
	keyed := false
	for i := range n {
		keyed = keyed || values[nodeName(i, "key")] != ""
	}
	for i := range n {
		key := values[nodeName(i, "key")]
		if keyed && key == "" { // If replicas have keys, one without a key has been removed.
			continue
		}
		in.nodes[i] = map[string]*scalar{
			"host":      newScalar(cmp.Or(values[nodeName(i, "host")], "127.0.0.1")),
			"port":      newScalar(cmp.Or(values[nodeName(i, "port")], strconv.Itoa(1024+2*i))),
			"peer_port": newScalar(cmp.Or(values[nodeName(i, "peer_port")], strconv.Itoa(1025+2*i))),
		}
		if keyed {
			in.nodes[i]["key"] = newScalar(key)
		}
	}
	return in
}

// A scalar is one value of the input.
type scalar struct {
	given string // the value as it appears in the settings
	value string // the value as YAML reads it back
	bare  bool   // whether YAML reads it as a non-string, in which case error texts do not quote it
}

func newScalar(given string) *scalar {
	if !utf8.ValidString(given) {
		return &scalar{given: given, value: binaryText(given), bare: true}
	}
	return &scalar{given: given, value: given, bare: given == "<<"} // "<<" is YAML's merge key.
}

// binaryText returns what YAML writes for bytes that are not UTF-8: base64, broken into
// lines if it is long.
func binaryText(s string) string {
	const lineLength = 70
	text := base64.StdEncoding.EncodeToString([]byte(s))
	if len(text) < lineLength {
		return text
	}
	var lines strings.Builder
	for line := range slices.Chunk([]byte(text), lineLength) {
		lines.Write(line)
		lines.WriteByte('\n')
	}
	return lines.String()
}

// describe returns the value as it appears in the description of a problem.
func (s *scalar) describe() string {
	const maxShown = 80
	text := s.value
	if len(text) > maxShown {
		text = shortened.with(strings.ToValidUTF8(text[:maxShown], ""))
	}
	if quoted := unicode15.Quote(text); !s.bare || quoted != `"`+text+`"` {
		return quoted
	}
	return text
}
