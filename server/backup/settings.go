package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
)

// Setting returns the agreed value with the given name in the state's epoch, or "" if there is none.
func (h *Header) Setting(name string) string { return valueOf(h.Agreed, name) }

// Latest returns the agreed values with which a cluster continues from the state. If the state includes a change that
// was ordered but had not yet taken effect, these are the changed values: the administrator has already been told
// that the change succeeded, and nothing could have stopped it from taking effect.
func (h *Header) Latest() []config.Value {
	if h.Next == nil || h.Next.Settings == nil {
		return h.Agreed
	}
	values, err := config.DecodeValues(h.Next.Settings)
	if err != nil {
		return nil // This cannot happen in a verified header, because a quorum has executed these settings.
	}
	return slices.DeleteFunc(values, func(v config.Value) bool {
		return strings.HasPrefix(v.Name, "nodes[") && !isKey(v.Name)
	})
}

// Admins returns the keys of the administrators in Latest.
func (h *Header) Admins() []string { return valuesWith(h.Latest(), isAdmin) }

// Withdrawn reports whether the backup shows that key once belonged to an administrator but no longer does.
func (h *Header) Withdrawn(key string) bool {
	former := valuesWith(h.Agreed, isAdmin)
	for _, m := range h.Chain {
		for _, settings := range [][]byte{m.File, m.Epoch.Settings} {
			values, _ := config.DecodeValues(settings) // Either may be missing from a proof.
			former = append(former, valuesWith(values, isAdmin)...)
		}
	}
	return slices.Contains(former, key) && !slices.Contains(h.Admins(), key)
}

// Limits filters the agreed values down to those that a configuration file sets by name, such as limits and versions.
// It leaves out replicas, administrators, the epoch and constants.
func Limits(agreed []config.Value) []config.Value {
	return slices.DeleteFunc(slices.Clone(agreed), func(v config.Value) bool {
		return isKey(v.Name) || isAdmin(v.Name) ||
			slices.Contains([]string{"replicas", "epoch", "fresh_digests", "max_group", "max_group_bytes"}, v.Name)
	})
}

// keyed reports whether the replicas had keys of their own.
func (h *Header) keyed() bool { return len(valuesWith(h.Agreed, isKey)) > 0 }

func keyName(i int) string { return fmt.Sprintf("nodes[%d].key", i) }

func isKey(name string) bool {
	return strings.HasPrefix(name, "nodes[") && strings.HasSuffix(name, "].key")
}

func isAdmin(name string) bool { return strings.HasPrefix(name, "admins[") }

func valueOf(values []config.Value, name string) string {
	for _, v := range values {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

// valuesWith returns the values whose names satisfy match.
func valuesWith(values []config.Value, match func(name string) bool) (list []string) {
	for _, v := range values {
		if match(v.Name) {
			list = append(list, v.Value)
		}
	}
	return list
}
