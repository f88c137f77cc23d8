package config

import (
	"maps"
	"slices"
)

// noteOmitted records the single-valued keys that the file lacks, with the values that they have got.
func (p *parser) noteOmitted() {
	c := p.config
	c.omitted = map[string]string{}
	for _, k := range keysOf(c) {
		if p.lines[k.name] == 0 {
			c.omitted[k.name] = k.kind.text()
		}
	}
}

// noteChosen records that somebody has set a key, even if it has the same value as before.
func (c *Config) noteChosen(name string) {
	c.omitted = maps.Clone(c.omitted) // Copies of the Config share the map.
	delete(c.omitted, name)
}

// Omits reports whether nobody has chosen the value of a single-valued key, such as "rules_version": the file lacks the
// key, and its value has not been set since the file was read.
func (c *Config) Omits(name string) bool {
	value, omitted := c.omitted[name]
	return omitted && slices.ContainsFunc(keysOf(c), func(k key) bool { return k.name == name && k.kind.text() == value })
}
