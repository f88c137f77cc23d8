package kv

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// OrderedPrefixes implements statemachine.Ordered.
func (*KV) OrderedPrefixes() []string { return []string{""} }

// lists reports whether c is a list. That command is unknown before version 3 of the rules, which brought spaces too.
func (c *command) lists(st statemachine.View) bool {
	if c.json != nil {
		return c.json.Verb == kvop.List
	}
	if string(c.name) != "list" {
		return false
	}
	_, generation := statemachine.SpacesOf(st)
	return generation > 0
}

// list appends the result of a text list to b. It reads no values, so their size does not affect its cost.
func (c *command) list(st statemachine.View, b []byte) []byte {
	if bytes.Contains(c.rest, space) {
		return append(b, "ERROR list takes a prefix and at most one key: list PREFIX [AFTER]"...)
	}

	page := [][]byte{okText}
	for key := range kvstate.KeysAfter(st, c.key, c.rest) {
		if len(page) > kvop.MaxListed {
			page[0] = []byte("MORE")
			break
		}
		if bytes.Contains(key, space) && hasJSON(st) {
			return append(b, phrase.ListNeedsJSON...) // Without the key, the list would look complete.
		}
		page = append(page, key)
	}
	return append(b, bytes.Join(page, space)...)
}
