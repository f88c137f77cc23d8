package pbftclient

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

func TestAnOldReleaseSupportsOnlyChangesThatRaiseNoVersion(t *testing.T) {
	now := &config.Config{Nodes: make([]config.Node, 4)}
	upgraded := ReplicaStatus{Claim: &pbftv1.GetStatusResponse{Version: "b", MaxRulesVersion: 1}}
	old := ReplicaStatus{Claim: &pbftv1.GetStatusResponse{Version: "a"}}
	m := &members{
		Latest: &membership.Latest{Config: now, Voters: []int{0, 1, 2, 3}},
		status: []ReplicaStatus{upgraded, upgraded, old, old},
	}
	if err := m.checkSupport(&config.Config{Nodes: now.Nodes, MaxClients: 7}, false); err != nil {
		t.Errorf("a change that only sets a limit was refused: %v", err)
	}
	if err := m.checkSupport(&config.Config{Nodes: now.Nodes, RulesVersion: 1}, true); err == nil ||
		!strings.Contains(err.Error(), "needs a quorum of 3") {
		t.Errorf("raising rules_version: got %v, want an error that it needs a quorum of 3", err)
	}
}

func TestADescriptionMentionsEveryValueThatDiffers(t *testing.T) {
	key := func(i int) string {
		return crypto.FormatPublicKey(crypto.DevelopmentSigner(crypto.ClusterID{1}, i).Public())
	}
	text := fmt.Sprintf("client_auth: signature\nadmin_quorum: 2\napp_version: 1\nadmins: [%s, %s, %s]\nnodes:\n",
		key(7), key(8), key(9))
	for i := range 4 {
		text += fmt.Sprintf("- {host: h%d, port: 30000, key: %s}\n", i, key(i))
	}
	from, err := config.Parse("pbft.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	checked := 0
	for i, v := range from.Shared() {
		for _, other := range []string{"3", "64", "4096", "8 KiB", "512 KiB", "512 MiB", "elsewhere", key(20)} {
			values := from.Shared()
			values[i].Value = other
			to, err := config.ParseShared(from.ClusterID, config.EncodeValues(values))
			if err != nil || other == v.Value || v.Name == "replicas" {
				continue
			}
			checked++
			if !strings.Contains(strings.Join(describeChange(from, to), "\n"), other) {
				t.Errorf("%s=%s is described as %q, which does not mention the new value", v.Name, other, describeChange(from, to))
			}
		}
	}
	if checked < len(from.Shared()) {
		t.Errorf("only %d changes were valid, want at least as many as there are shared values", checked)
	}
	if got := quoteName("\u0430lice\n"); got != `"`+"\u0430"+`lice\n" ("\u0430lice\n")` {
		t.Errorf("a name that imitates another is shown as %s, want it also with escapes", got)
	}
}
