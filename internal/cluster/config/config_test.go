package config

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// sample is the configuration file of the original program.
const sample = `nodes:
    - host: localhost
      port: 30000
    - host: localhost
      port: 30001
    - host: localhost
      port: 30002
    - host: localhost
      port: 30003

clients:
    - host: localhost
      port: 20001
    - host: localhost
      port: 20002

loss%: 0

ckpt_interval: 10

retry_times_before_view_change: 2

sync_interval: 5

misc:
    network_timeout: 5
`

// nodesOnly returns the shortest valid file for n replicas.
func nodesOnly(n int) string {
	b := strings.Builder{}
	b.WriteString("nodes:\n")
	for i := range n {
		b.WriteString("- {host: localhost, port: " + strconv.Itoa(30000+i) + "}\n")
	}
	return b.String()
}

func parse(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse("pbft.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTheOriginalSampleLoads(t *testing.T) {
	c := parse(t, sample)
	want := defaults()
	for i := range 4 {
		want.Nodes = append(want.Nodes, Node{Host: "localhost", Port: 30000 + i, PeerPort: 30100 + i})
	}
	want.Clients = []Endpoint{{"localhost", 20001}, {"localhost", 20002}}
	want.CheckpointInterval = 10
	want.SyncInterval = 5 * time.Second
	want.Pipeline, want.Depth = 30, diskDepth
	want.ClusterID = c.ClusterID
	want.omitted = c.omitted
	want.Notes = []string{"pipeline was lowered from 32 to 30, " +
		"which is the window of 40 batches minus one checkpoint interval"}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
	if c.F() != 1 || c.Window() != 40 || c.MaxOperationBytes() != 1<<20-4<<10 {
		t.Errorf("F = %d, Window = %d, MaxOperationBytes = %d; want 1, 40 and 1020 KiB",
			c.F(), c.Window(), c.MaxOperationBytes())
	}
}

// The cluster id and the digest are sent over the wire, so changing either would break compatibility.
func TestClusterIDAndDigestAreGolden(t *testing.T) {
	c := parse(t, sample)
	if got, want := hex.EncodeToString(c.ClusterID[:]),
		"3ad18a30c01e276a3a779a1a68647b24f89adb29d85df6dd7030aa9e3492be94"; got != want {
		t.Errorf("cluster id %s, want %s", got, want)
	}
	if got, want := c.Digest().Hex(), "91a88d64a0226ee378103eb220a466544258018404103467d590693f9de7abfc"; got != want {
		t.Errorf("digest %s, want %s", got, want)
	}
}

// The test does not check the values in the sample file, so that users can change its ports without breaking a test.
func TestTheBundledConfigurationFilesLoad(t *testing.T) {
	if _, err := Load("../../../pbft.yaml"); err != nil {
		t.Error(err)
	}
	c, err := Parse("local", Local())
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Nodes) != 4 || c.CheckAddresses(false) != nil || len(c.Notes) > 0 {
		t.Errorf("the local configuration is %+v, want four loopback nodes and no notes", c)
	}
}

func TestOneNodeNeedsNothingElse(t *testing.T) {
	c := parse(t, "nodes: [{host: 127.0.0.1, port: 1, peer_port: 2}]")
	if c.F() != 0 || len(c.Notes) != 0 || c.Nodes[0].Addr() != "127.0.0.1:1" || c.Nodes[0].PeerAddr() != "127.0.0.1:2" {
		t.Errorf("got %+v, want f = 0, no notes, and the ports 1 and 2", c)
	}
}

func TestSixtyFourNodesWorkWithDefaults(t *testing.T) {
	c := parse(t, nodesOnly(64))
	if c.F() != 21 || c.CheckpointInterval >= 128 || len(c.Notes) == 0 {
		t.Errorf("got f = %d, ckpt_interval %d and notes %q; want f = 21, a lowered interval and a note",
			c.F(), c.CheckpointInterval, c.Notes)
	}
	explicit := nodesOnly(64) + "ckpt_interval: " + strconv.Itoa(c.CheckpointInterval)
	if d := parse(t, explicit); d.CheckpointInterval != c.CheckpointInterval {
		t.Error("the lowered default was refused when it was set explicitly")
	}
	if _, err := Parse("f", []byte(nodesOnly(64)+"ckpt_interval: "+strconv.Itoa(c.CheckpointInterval+1))); err == nil {
		t.Error("a value just above the lowered default was accepted")
	}
}

func TestValuesAreRead(t *testing.T) {
	c := parse(t, nodesOnly(4)+`
"loss%": 12.5
sync_interval: .25
misc: {network_timeout: 1e1}
max_pending_bytes: 1 GiB
history_bytes: 1048577
state_machine: "true"
allow_reply_hosts: [Example.COM., "::1"]
public_hosts: [Pbft.Example]
cluster_id: 1234567890123456789012345678901234567890123456789012345678901234
`)
	if c.LossPercent != 12.5 || c.SyncInterval != 250*time.Millisecond || c.NetworkTimeout != 10*time.Second ||
		c.MaxPendingBytes != 1<<30 || c.HistoryBytes != 1<<20+1 || c.StateMachine != "true" ||
		!reflect.DeepEqual(c.AllowReplyHosts, []string{"example.com", "::1"}) ||
		!slices.Equal(c.PublicHosts, []string{"pbft.example"}) || c.ClusterID[0] != 0x12 {
		t.Errorf("the parsed values differ from those in the file: %+v", c)
	}
}

func TestBatchesAreLoweredToFitTheWindow(t *testing.T) {
	c := parse(t, nodesOnly(4)+"window_bytes: 100 MiB\ndepth: 40\n")
	if c.MaxBatchBytes != 100<<20/256 {
		t.Errorf("max_batch_bytes is %d, want 400 KiB", c.MaxBatchBytes)
	}
	want := []string{
		"max_batch_bytes was lowered from 1 MiB to 400 KiB, because window_bytes (100 MiB) " +
			"must hold two checkpoint intervals of 128 batches",
		"depth was lowered from 40 to 32, because it cannot exceed pipeline",
	}
	if !reflect.DeepEqual(c.Notes, want) {
		t.Errorf("got the notes %q, want one for max_batch_bytes and one for depth", c.Notes)
	}
}

func TestPrintedConfigurationReadsBack(t *testing.T) {
	for _, text := range []string{
		sample, nodesOnly(1), nodesOnly(64),
		nodesOnly(4) + "state_machine: 'null'\nloss%: 0.125\nmax_drift: 0.0625\n" +
			"allow_reply_hosts: ['null', 'fe80::1']\npublic_hosts: [a.example]\n",
	} {
		c := parse(t, text)
		out, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		d := parse(t, string(out))
		c.Notes = nil         // The printed values are already adjusted, so parsing them produces no notes.
		c.omitted = d.omitted // The printed file spells out the defaults.
		if !reflect.DeepEqual(c, d) {
			t.Errorf("parsing the printed configuration\n%s\ngot  %+v\nwant %+v", out, d, c)
		}
	}
}

func TestDigestChangesWithEveryAgreedValueOnly(t *testing.T) {
	base := parse(t, nodesOnly(4)).Digest()
	for _, tt := range []struct {
		line   string
		agreed bool
	}{
		{"ckpt_interval: 64", true},
		{"window_checkpoints: 3", true},
		{"client_window: 64", true},
		{"max_batch: 256", true},
		{"max_batch_bytes: 512 KiB", true},
		{"window_bytes: 512 MiB", true},
		{"reply_bytes: 32 KiB", true},
		{"max_cached_result: 1 KiB", true},
		{"max_clients: 7", true},
		{"state_machine: kv", true},
		{"loss%: 5", false},
		{"pipeline: 4", false},
		{"view_change_timeout: 9", false},
		{"max_pending: 30000", false},
		{"history_bytes: 1 MiB", false},
		{"clients: [{host: localhost, port: 9}]", false},
	} {
		if got := parse(t, nodesOnly(4)+tt.line).Digest() != base; got != tt.agreed {
			t.Errorf("%s: digest changed: %t, want %t", tt.line, got, tt.agreed)
		}
	}
}

func TestClusterIDFollowsTheNodesUnlessGiven(t *testing.T) {
	a := parse(t, nodesOnly(4))
	if b := parse(t, nodesOnly(4)+"loss%: 1\nclients: [{host: a, port: 1}]"); b.ClusterID != a.ClusterID {
		t.Error("the cluster id depends on more than the nodes")
	}
	if b := parse(t, strings.Replace(nodesOnly(4), "30003", "30004", 1)); b.ClusterID == a.ClusterID {
		t.Error("different nodes give the same cluster id")
	}
	if b := parse(t, strings.Replace(nodesOnly(4), "localhost", "LOCALHOST.", 1)); b.ClusterID != a.ClusterID {
		t.Error("the spelling of a host changes the id")
	}
}

func TestAddressesOutsideTheMachineNeedInsecure(t *testing.T) {
	for host, loopback := range map[string]bool{
		"localhost": true, "127.0.0.1": true, "127.8.9.10": true, "'::1'": true, "'::ffff:127.0.0.1'": true,
		"10.0.0.1": false, "example.com": false, "localhost.example.com": false, "'fe80::1'": false,
		"127.0.0.1.example.com": false,
	} {
		c := parse(t, nodesOnly(3)+"- {host: "+host+", port: 40000}\n")
		err := c.CheckAddresses(false)
		if (err == nil) != loopback {
			t.Errorf("host %s: CheckAddresses returned %v, want an error if and only if it is not a loopback address", host, err)
		}
		if err != nil && (!strings.Contains(err.Error(), "nodes[3].host") || !strings.Contains(err.Error(), "--insecure")) {
			t.Errorf("%s: error does not say where or what to do: %v", host, err)
		}
		if err := c.CheckAddresses(true); err != nil {
			t.Errorf("%s with insecure: %v", host, err)
		}
	}
}

func TestListeningOutsideTheMachineNeedsInsecure(t *testing.T) {
	c := parse(t, nodesOnly(4)+"listen: 0.0.0.0\n")
	if err := c.CheckAddresses(false); err == nil ||
		!strings.Contains(err.Error(), `listen must be a loopback address`) {
		t.Errorf("got %v, want an error that says that listen must be a loopback address", err)
	}
	if err := c.CheckAddresses(true); err != nil {
		t.Error(err)
	}
	if err := parse(t, nodesOnly(4)+"listen: 127.0.0.1\n").CheckAddresses(false); err != nil {
		t.Error(err)
	}
}

func TestLoadNamesTheFileItCannotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "absent.yaml")
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("got %v, want an error that names the missing file", err)
	}
	if _, err := Load(t.TempDir()); err == nil {
		t.Error("a directory was accepted as a configuration file")
	}
	path = filepath.Join(t.TempDir(), "pbft.yaml")
	if err := os.WriteFile(path, []byte(sample), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err != nil {
		t.Error(err)
	}
}

func TestOfflineRebuildsTheConfigurationThatWroteADirectory(t *testing.T) {
	c, err := Parse("f", []byte("nodes: [{host: a.example, port: 1}]\nckpt_interval: 7\n"+
		"max_batch_bytes: 3 MiB\nstatus_budget: 4 MiB\nstate_machine: kv\n"))
	if err != nil {
		t.Fatal(err)
	}
	agreed := map[string]string{}
	for _, v := range c.Agreed() {
		agreed[v.Name] = v.Value
	}
	again, err := Offline(c.ClusterID, agreed)
	if err != nil {
		t.Fatal(err)
	}
	if again.Digest() != c.Digest() {
		t.Errorf("agreed values are %v, want %v", again.Agreed(), c.Agreed())
	}
	agreed["shoe_size"] = "42"
	if _, err := Offline(c.ClusterID, agreed); err == nil || !strings.Contains(err.Error(), "shoe_size") {
		t.Errorf("Offline with an unknown value returned %v, want an error that names it", err)
	}
	delete(agreed, "shoe_size")
	agreed["replicas"] = "2"
	if _, err := Offline(c.ClusterID, agreed); err == nil {
		t.Error("two replicas were accepted")
	}
}
