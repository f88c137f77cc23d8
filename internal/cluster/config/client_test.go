package config_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

func TestOnlyClientsIgnoreTheKeysOfALaterRelease(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pbft.yaml")
	write := func(more string) {
		if err := os.WriteFile(file, []byte("nodes: [{host: localhost, port: 30000}]\n"+more), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("new_list: [a, b]\nstate_machine: kv\nnew_limit: 7\n")
	c, ignored, err := config.LoadForClient(file)
	if err != nil || c.StateMachine != "kv" || !slices.Equal(ignored, []string{"new_list", "new_limit"}) {
		t.Errorf("LoadForClient ignored %q and returned error %v; want new_list and new_limit ignored, and no error",
			ignored, err)
	}
	if _, err := config.Load(file); err == nil {
		t.Error("a replica accepts keys that it does not know")
	}
	for _, mistake := range []string{"max_clients: many\n", "Max Clients: 7\n", "clients: [{host: a, prot: 1}]\n"} {
		write(mistake)
		if _, _, err := config.LoadForClient(file); err == nil {
			t.Errorf("a client accepts %q", mistake)
		}
	}
}
