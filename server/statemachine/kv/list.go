package kv

import (
	"bytes"

	"github.com/pbft-go/pbft/server/statemachine"
)

// maxListed is the number of keys in one result of list. Together with MaxKey, it keeps the result below 1 MiB.
const maxListed = 1000

// OrderedPrefixes implements statemachine.Ordered.
func (*KV) OrderedPrefixes() []string { return []string{""} }

// lists reports whether c is a list. That command is unknown before version 3 of the rules, which brought spaces too.
func (c *command) lists(st statemachine.View) bool {
	if string(c.name) != "list" {
		return false
	}
	_, generation := statemachine.SpacesOf(st)
	return generation > 0
}

// list appends the result of a list to b. It reads no values, so their size does not affect its cost.
func (c *command) list(st statemachine.View, b []byte) []byte {
	if bytes.Contains(c.rest, space) {
		return append(b, "ERROR list takes a prefix and at most one key: list PREFIX [AFTER]"...)
	}

	// Appending a zero byte gives the first possible key after AFTER.
	start := max(string(c.key), string(c.rest)+"\x00")

	page := [][]byte{okText}
	for key := range statemachine.Keys(st, []byte(start), statemachine.PrefixEnd(c.key)) {
		if len(page) > maxListed {
			page[0] = []byte("MORE")
			break
		}
		page = append(page, key)
	}
	return append(b, bytes.Join(page, space)...)
}
