package founding

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

// firstDefaults holds the default with which each key was first released. A fingerprint covers the settings that differ
// from these values, and auditors compare it with one that was written down years ago. So add a line for each new key,
// and never change one, even if the key gets another default.
var firstDefaults = map[string]string{
	"admin_quorum":                   "1",
	"allow_reply_hosts":              "[]",
	"app_version":                    "0",
	"ckpt_interval":                  "128",
	"client_auth":                    "none",
	"client_pending_bytes":           "4 MiB",
	"client_retry":                   "1",
	"client_window":                  "1024",
	"cluster_state":                  "new",
	"data_dir":                       "data",
	"durability":                     "disk",
	"early_commit":                   "on",
	"history_bytes":                  "64 MiB",
	"history_keep":                   "1 GiB",
	"idempotency_memory":             "256 MiB",
	"idempotency_retention":          "86400",
	"listen":                         "",
	"loss%":                          "0",
	"max_batch":                      "8192",
	"max_batch_bytes":                "1 MiB",
	"max_cached_result":              "4 KiB",
	"max_clients":                    "10000",
	"max_drift":                      "5",
	"max_pending":                    "20000",
	"max_pending_bytes":              "64 MiB",
	"max_state_bytes":                "1 GiB",
	"misc":                           `{"network_timeout":5}`,
	"own_spaces":                     "off",
	"pipeline":                       "32",
	"primary_term":                   "0",
	"public_hosts":                   "[]",
	"reply_bytes":                    "64 KiB",
	"reply_policy":                   "loopback",
	"result_cache":                   "64 MiB",
	"retry_times_before_view_change": "2",
	"rules_version":                  "0",
	"state_machine":                  "log",
	"status_budget":                  "1 MiB",
	"sync_interval":                  "0.5",
	"view_change_timeout":            "2",
	"window_bytes":                   "256 MiB",
	"window_checkpoints":             "4",
}

// identity lists the keys that hold the cluster's id and its members.
var identity = []string{"cluster_id", "nodes", "admins"}

// Settings returns the settings that a configuration has chosen, sorted by name. It leaves out the cluster's id and its
// members. The result for a given file is the same in every release.
func Settings(c *config.Config) ([]config.Value, error) {
	defaults, err := currentDefaults()
	if err != nil {
		return nil, err
	}
	values, err := valuesOf(c)
	if err != nil {
		return nil, err
	}

	var settings []config.Value
	for _, name := range slices.Sorted(maps.Keys(values)) {
		// A file that lacks a key has not chosen its value, even if the default has changed since the file was written.
		value := values[name]
		isDefault := value == firstDefaults[name] || (value == defaults[name] && omits(c, name))
		if !isDefault && !slices.Contains(identity, name) {
			settings = append(settings, config.Value{Name: name, Value: value})
		}
	}
	return settings, nil
}

// currentDefaults returns the values of a file that lists only a replica.
func currentDefaults() (map[string]string, error) {
	plain, err := config.Parse("the defaults", []byte("nodes: [{host: localhost, port: 30000}]"))
	if err != nil {
		return nil, err
	}
	return valuesOf(plain)
}

// omits is like Config.Omits, for a top-level key.
func omits(c *config.Config, name string) bool {
	if name == "misc" {
		return c.Omits("misc.network_timeout")
	}
	return c.Omits(name)
}

// valuesOf returns the effective value of every configuration key. It reads them from the configuration's YAML
// form, so that keys which are added in future are covered automatically.
func valuesOf(c *config.Config) (map[string]string, error) {
	text, err := c.YAML()
	if err != nil {
		return nil, err
	}
	var keys map[string]yaml.Node
	if err := yaml.Unmarshal(text, &keys); err != nil {
		return nil, fmt.Errorf("reading back the configuration: %w", err)
	}
	values := map[string]string{}
	for name, node := range keys {
		values[name] = node.Value
		if node.Kind == yaml.ScalarNode {
			continue
		}
		var value any
		if err := node.Decode(&value); err != nil {
			return nil, fmt.Errorf("reading back %s: %w", name, err)
		}
		line, err := json.Marshal(value)
		if err != nil {
			return nil, fmt.Errorf("reading back %s: %w", name, err)
		}
		values[name] = string(line)
	}
	return values, nil
}
