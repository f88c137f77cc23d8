package config

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/crypto"
)

// A reader reads the value of a key. path is the key's full name.
type reader func(path string, v *yaml.Node)

// field is an allowed key of a mapping.
type field struct {
	name string
	read reader
}

// root reads the file's top-level mapping.
func (p *parser) root(n *yaml.Node) {
	c := p.config
	var misc []field
	top := []field{
		{keyNodes, items(p, &c.Nodes, p.node)},
		{keyClients, items(p, &c.Clients, p.client)},
		{keyReplyHosts, items(p, &c.AllowReplyHosts, p.host)},
		{keyPublicHosts, items(p, &c.PublicHosts, p.host)},
		{keyAdmins, items(p, &c.Admins, func(to *string) reader { return p.value(publicKey(to)) })},
		{keySealed, items(p, &c.Sealed, func(to *string) reader {
			return p.value(func(v scalar) error { *to = v.text; return nil })
		})},
		{keyEpoch, p.value(p.epoch)},
		{keyClusterID, p.value(clusterID(&c.ClusterID))},
		{keyFormerIDs, items(p, &c.FormerIDs, func(to *crypto.ClusterID) reader { return p.value(clusterID(to)) })},
		{keyMisc, func(path string, v *yaml.Node) { p.mapping(path, v, misc) }},
	}
	for _, k := range keysOf(c) {
		if rest, ok := strings.CutPrefix(k.name, keyMisc+"."); ok {
			misc = append(misc, field{name: rest, read: p.value(k.kind.read)})
		} else {
			top = append(top, field{name: k.name, read: p.value(k.kind.read)})
		}
	}
	p.mapping("", n, top)
	if p.lines[keyNodes] == 0 && n.Kind == yaml.MappingNode {
		p.fail(0, "%s is missing; it must list the replicas, each with a host and a port", keyNodes)
	}
}

// mapping reads a mapping with the given fields, each at most once.
func (p *parser) mapping(path string, n *yaml.Node, fields []field) {
	if path == keyMisc && isNull(n) {
		return // All of its keys are commented out.
	}
	if n.Kind != yaml.MappingNode {
		p.reject(path, n, must("be a mapping").withAdvice("the valid keys are %s", fieldNames(fields)))
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k := n.Content[i]
		v := n.Content[i+1]
		at := slices.IndexFunc(fields, func(f field) bool {
			return k.Kind == yaml.ScalarNode && k.ShortTag() == "!!str" && f.name == k.Value
		})
		if at < 0 && p.lenient && path == "" && plausibleKey.MatchString(k.Value) {
			p.ignored = append(p.ignored, k.Value)
			continue
		}
		if at < 0 {
			p.rejectUnknownKey(path, k, fields)
			continue
		}
		name := strings.TrimPrefix(path+"."+k.Value, ".")
		if first := p.lines[name]; first > 0 {
			p.fail(k.Line, "%s is set to %s here, but is already set on line %d", name, describe(v), first)
			continue
		}
		p.lines[name] = k.Line
		fields[at].read(name, v)
	}
}

// plausibleKey matches the names that a later release might give to a key.
var plausibleKey = regexp.MustCompile(`^[a-z][a-z0-9_]{0,63}$`)

// rejectUnknownKey reports that k does not match any field of the mapping at path.
func (p *parser) rejectUnknownKey(path string, k *yaml.Node, fields []field) {
	key := describe(k)
	if path != "" {
		key += " in " + path
	}
	if odd := firstOddity(k.Value); odd != "" {
		p.fail(k.Line, "the key %s contains %s", key, odd)
		return
	}
	p.fail(k.Line, "unknown key %s; the valid keys are %s", key, fieldNames(fields))
}

// items returns the reader for a list. item returns the reader for one of its elements.
func items[T any](p *parser, to *[]T, item func(*T) reader) reader {
	return func(path string, n *yaml.Node) {
		if path != keyNodes && isNull(n) {
			return // All of its items are commented out.
		}
		if n.Kind != yaml.SequenceNode {
			p.reject(path, n, must("be a list"))
			return
		}
		for i, v := range n.Content {
			at := path + "[" + strconv.Itoa(i) + "]"
			p.lines[at] = v.Line
			var x T
			item(&x)(at, v)
			*to = append(*to, x)
		}
	}
}

// value returns the reader for a single value.
func (p *parser) value(read func(scalar) error) reader {
	return func(path string, n *yaml.Node) {
		v, ok := p.scalar(path, n)
		if !ok {
			return
		}
		err := read(v)
		switch {
		case errors.Is(err, crypto.ErrPrivateKey):
			p.fail(n.Line, "%v", privateKeyError{path})
		case err != nil:
			p.reject(path, n, err)
		}
	}
}

// scalar returns a node as a single value. Aliases are not supported: a file of this
// size does not need them.
func (p *parser) scalar(path string, n *yaml.Node) (scalar, bool) {
	if isNull(n) && n.Value == "" {
		p.reject(path, n, must("have a value").withAdvice("if it has a default, omit the line to use the default"))
		return scalar{}, false
	}
	if n.Kind != yaml.ScalarNode || isNull(n) {
		p.reject(path, n, must("be a single value"))
		return scalar{}, false
	}
	if p.damaged && strings.ContainsRune(n.Value, utf8.RuneError) {
		p.reject(path, n, must("be valid UTF-8"))
		return scalar{}, false
	}
	return scalar{text: strings.TrimSpace(n.Value), raw: n.Value}, true
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

func fieldNames(fields []field) string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
