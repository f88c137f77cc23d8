package config

import (
	"errors"
	"fmt"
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
			misc = append(misc, field{rest, p.value(k.kind.read)})
		} else {
			top = append(top, field{k.name, p.value(k.kind.read)})
		}
	}
	p.mapping("", n, top)
	if p.lines[keyNodes] == 0 && n.Kind == yaml.MappingNode {
		p.fail(0, keyNodes, "is missing, needs a list of replicas, each with host and port")
	}
}

// mapping reads a mapping with the given fields, each at most once.
func (p *parser) mapping(path string, n *yaml.Node, fields []field) {
	if path == keyMisc && isNothing(n) {
		return // All of its keys are commented out.
	}
	if n.Kind != yaml.MappingNode {
		p.refuse(path, n, "must hold keys: %s", fieldNames(fields))
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		at := slices.IndexFunc(fields, func(f field) bool {
			return k.Kind == yaml.ScalarNode && k.ShortTag() == "!!str" && f.name == k.Value
		})
		if at < 0 {
			if odd := oddIn(k.Value); odd != "" {
				p.fail(k.Line, path, "the key %s holds %s", describe(k), odd)
			} else {
				p.fail(k.Line, path, "unknown key %s, allowed are %s", describe(k), fieldNames(fields))
			}
			continue
		}
		name := strings.TrimPrefix(path+"."+k.Value, ".")
		if first := p.lines[name]; first > 0 {
			p.fail(k.Line, name, "is %s here, but stands in line %d already", describe(v), first)
			continue
		}
		p.lines[name] = k.Line
		fields[at].read(name, v)
	}
}

// items returns the reader for a list. item returns the reader for one of its elements.
func items[T any](p *parser, to *[]T, item func(*T) reader) reader {
	return func(path string, n *yaml.Node) {
		if path != keyNodes && isNothing(n) {
			return // All of its items are commented out.
		}
		if n.Kind != yaml.SequenceNode {
			p.refuse(path, n, "must be a list")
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
		if err := read(v); errors.Is(err, crypto.ErrPrivateKey) {
			p.fail(n.Line, path, "is %v", err) // the error must not quote the key
		} else if err != nil {
			p.refuse(path, n, "%v", err)
		}
	}
}

// scalar returns a node as a single value. Aliases are not supported: a file of this
// size does not need them.
func (p *parser) scalar(path string, n *yaml.Node) (scalar, bool) {
	if isNothing(n) && n.Value == "" {
		p.refuse(path, n, "must be a single value; leave the line out for the default")
		return scalar{}, false
	}
	if n.Kind != yaml.ScalarNode || isNothing(n) {
		p.refuse(path, n, "must be a single value")
		return scalar{}, false
	}
	if p.damaged && strings.ContainsRune(n.Value, utf8.RuneError) {
		p.refuse(path, n, "must be text")
		return scalar{}, false
	}
	return scalar{strings.TrimSpace(n.Value), n.Value}, true
}

func isNothing(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// refuse reports an invalid value.
func (p *parser) refuse(path string, n *yaml.Node, format string, args ...any) {
	problem := fmt.Sprintf(format, args...)
	if odd := oddIn(firstText(n)); odd != "" {
		problem = "which holds " + odd // The odd character is the cause, and the original message would distract from it.
	}
	p.fail(n.Line, path, "is %s, %s", describe(n), problem)
}

// firstText returns the text of a value, or the first key of a mapping.
func firstText(n *yaml.Node) string {
	if n.Kind == yaml.MappingNode && len(n.Content) > 0 {
		n = n.Content[0]
	}
	return n.Value
}

// maxShown is the maximum number of bytes of a value that an error quotes.
const maxShown = 80

// describe returns a value as it should appear in an error message.
func describe(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a mapping"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Kind == yaml.AliasNode:
		return "the alias *" + n.Value
	case isNothing(n) && n.Value == "":
		return "empty"
	case isNothing(n):
		return n.Value + ", which is nothing in YAML unless it stands in quotes"
	}
	text := n.Value
	if len(text) > maxShown {
		text = strings.ToValidUTF8(text[:maxShown], "") + "..."
	}
	if quoted := strconv.Quote(text); n.ShortTag() == "!!str" || quoted != `"`+text+`"` {
		return quoted
	}
	return text
}

func fieldNames(fields []field) string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
