package config

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
)

// sampleCluster is the part of a configuration that the libraries read too. Their tests use the same samples.
type sampleCluster struct {
	ClusterID, StateMachine     string
	Epoch, RulesVersion         uint64
	ClientWindow                int
	MaxDrift, ViewChangeTimeout float64
	Replicas                    []sampleReplica
}

// sampleReplica has the zero value if the replica has been removed.
type sampleReplica struct {
	Key, Host string
	Port      int
	Votes     bool
}

func sampleClusterOf(c *Config) sampleCluster {
	cluster := sampleCluster{
		ClusterID:         hex.EncodeToString(c.ClusterID[:]),
		StateMachine:      c.StateMachine,
		Epoch:             c.Epoch,
		RulesVersion:      c.RulesVersion,
		ClientWindow:      c.ClientWindow,
		MaxDrift:          c.MaxDrift.Seconds(),
		ViewChangeTimeout: c.ViewChangeTimeout.Seconds(),
	}
	for _, n := range c.Nodes {
		votes := !n.Removed && !slices.Contains(c.Joining, n.Key)
		cluster.Replicas = append(cluster.Replicas, sampleReplica{Key: n.Key, Host: n.Host, Port: n.Port, Votes: votes})
	}
	return cluster
}

func sampleFiles(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("no sample matches %s: %v", pattern, err)
	}
	return paths
}

func TestEachSampleGivesItsCluster(t *testing.T) {
	for _, expected := range sampleFiles(t, "testdata/samples/*/cluster.json") {
		data, err := os.ReadFile(expected)
		if err != nil {
			t.Fatal(err)
		}
		var want sampleCluster
		if err := json.Unmarshal(data, &want); err != nil {
			t.Fatal(err)
		}

		for _, file := range sampleFiles(t, filepath.Join(filepath.Dir(expected), "*.yaml")) {
			c, err := Load(file)
			if err != nil {
				t.Error(err)
				continue
			}
			if got := sampleClusterOf(c); !reflect.DeepEqual(got, want) {
				t.Errorf("%s gives\n%+v\nwant\n%+v", file, got, want)
			}
		}
	}
}

func TestTheFaultySamplesAreRefused(t *testing.T) {
	for _, file := range sampleFiles(t, "testdata/samples/refused/*.yaml") {
		if _, err := Load(file); err == nil {
			t.Errorf("%s was accepted", file)
		}
	}
}
