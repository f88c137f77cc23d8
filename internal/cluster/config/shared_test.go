package config

import (
	"fmt"
	"strings"
	"testing"
)

// keyedNodes returns a configuration with n replicas that have keys, one administrator, and the lines in extra.
func keyedNodes(t *testing.T, n int, extra string) *Config {
	t.Helper()
	var b strings.Builder
	b.WriteString("client_auth: signature\nadmins: [" + testKey(0) + "]\nnodes:\n")
	for i := range n {
		fmt.Fprintf(&b, "- {host: h%d, port: 30000, key: %s}\n", i, testKey(i+1))
	}
	c, err := Parse("f", []byte(b.String()+extra))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSharedValuesReplaceThoseOfAFile(t *testing.T) {
	file := keyedNodes(t, 4, "max_pending: 1024\n")
	next := *file
	next.Nodes = append([]Node{{Removed: true}}, file.Nodes[1:]...)
	next.Nodes = append(next.Nodes, Node{Host: "new", Port: 31000, PeerPort: 31100, Key: testKey(9)},
		Node{Host: "newer", Port: 31000, PeerPort: 31100, Key: testKey(10)})
	if err := next.SetAgreed("max_clients", " 20000 "); err != nil {
		t.Fatal(err)
	}
	settings := EncodeValues(next.Shared())
	if got := fmt.Sprint(file.Differs(settings)); got != "[nodes max_clients]" {
		t.Errorf("Differs = %s, want nodes and max_clients", got)
	}
	got, err := file.WithShared(settings)
	if err != nil {
		t.Fatal(err)
	}
	if got.MaxClients != 20000 || got.NumReplicas() != 5 || !got.Nodes[0].Removed || got.Nodes[4] != next.Nodes[4] ||
		got.MaxPending != 6*256 {
		t.Errorf("WithShared = %+v, want the new nodes and max_clients, and max_pending raised to fit", got)
	}
	if got.ClusterID != file.ClusterID || file.MaxClients == 20000 || file.Nodes[0].Removed {
		t.Error("WithShared changed the cluster id or modified its receiver")
	}
	if again := got.Differs(settings); len(again) > 0 {
		t.Errorf("the result of WithShared differs from its settings in %s", again)
	}
	// The new configuration is also valid as a file.
	text, err := got.YAML()
	if err != nil {
		t.Fatal(err)
	}
	read, err := Parse("new", text)
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	if left := read.Differs(settings); len(left) > 0 || read.ClusterID != file.ClusterID {
		t.Errorf("after a round trip, the configuration differs in %s:\n%s", left, text)
	}
}

// The texts with which the rules refuse values are frozen. Users do not see those texts, but get the same explanation
// as for a mistake in a file.
func TestRefusedSharedValuesAreExplainedLikeThoseInAFile(t *testing.T) {
	file := keyedNodes(t, 4, "")
	for _, tt := range []struct{ name, value, want string }{
		{"ckpt_interval", "0", "ckpt_interval must be between 1 and 4096, got 0"},
		{"nodes[1].port", "70000", "nodes[1].port must be between 1 and 65535, got 70000"},
		{"reply_bytes", "2 KiB", "max_cached_result must be at most reply_bytes (2 KiB), got 4 KiB"},
		{"replicas", "65", `the number of replicas must be between 1 and 64, got "65"`},
		{"nodes[2].key", file.Nodes[0].Key,
			"nodes[2].key is the same as nodes[0].key; every replica needs a key of its own"},
	} {
		_, err := ParseShared(file.ClusterID, EncodeValues(set(file.Shared(), tt.name, tt.value)))
		if err == nil || err.Error() != tt.want {
			t.Errorf("%s=%s: got %v, want %s", tt.name, tt.value, err, tt.want)
		}
	}
}

func TestSharedValuesThatNoClusterCanHaveAreRefused(t *testing.T) {
	file := keyedNodes(t, 4, "")
	for want, change := range map[string]func(all []Value) []Value{
		"more than once": func(all []Value) []Value { return append(all, all[0]) },
		"nodes[2].host":  func(all []Value) []Value { return set(all, "nodes[2].host", "a b") },
		"ckpt_interval":  func(all []Value) []Value { return set(all, "ckpt_interval", "0") },
		"nodes[1].port":  func(all []Value) []Value { return set(all, "nodes[1].port", "70000") },
	} {
		if _, err := file.WithShared(EncodeValues(change(file.Shared()))); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
	if _, err := DecodeValues([]byte{0xff, 0xff, 0xff, 0xff}); err == nil {
		t.Error("four bytes were accepted as four billion values")
	}
	if err := file.SetAgreed("log_level", "debug"); err == nil ||
		!strings.Contains(err.Error(), "not one of the values that all replicas agree on") {
		t.Error(err)
	}
	if err := file.SetAgreed("max_clients", "many"); err == nil ||
		!strings.Contains(err.Error(), `max_clients must be a whole number between 1 and 1000000, got "many"`) {
		t.Error(err)
	}
}

func set(all []Value, name, value string) []Value {
	for i := range all {
		if all[i].Name == name {
			all[i].Value = value
		}
	}
	return all
}

// A refusal of settings is the result of an ordered request, so its text must be the same on all replicas.
func TestAllReplicasRefuseSettingsWithTheSameWords(t *testing.T) {
	c, err := Parse("test", []byte("nodes: [{host: localhost, port: 30000}]"))
	if err != nil {
		t.Fatal(err)
	}
	settings := EncodeValues(append(c.Shared(), Value{"shoe", "1"}, Value{"hat", "2"}, Value{"sock", "3"}))
	for range 50 {
		if _, err := ParseShared(c.ClusterID, settings); err == nil || !strings.HasPrefix(err.Error(), "hat is unknown") {
			t.Fatalf("got %v, want an error about the first unknown name, hat", err)
		}
	}
}
