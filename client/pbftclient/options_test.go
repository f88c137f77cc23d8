package pbftclient_test

import (
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/client/pbftclient"
)

func TestOptionsCanBeSavedAsYAML(t *testing.T) {
	text, err := yaml.Marshal(pbftclient.Options{ClientID: "alice"})
	if err != nil {
		t.Fatal(err)
	}
	var got pbftclient.Options
	if err := yaml.Unmarshal(text, &got); err != nil || got.ClientID != "alice" {
		t.Errorf("reading the options back gave the id %q and the error %v, want alice", got.ClientID, err)
	}
}
