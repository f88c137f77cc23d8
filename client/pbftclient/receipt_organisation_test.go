package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/config"
)

func TestANameProvesItsOrganisationOnlyUnderTheRightFile(t *testing.T) {
	for _, test := range []struct {
		client, want string
		version      uint64
		quorum       int
	}{
		{client: "erp@north", version: 10, quorum: 3, want: "north"},
		{client: "erp@north/7", version: 10, quorum: 3, want: "north"},
		{client: "erp@north/7@south", version: 10, quorum: 3, want: "north"},
		{client: "shop/7@north", version: 10, quorum: 3},
		{client: "erp@coast", version: 10, quorum: 3},
		{client: "north", version: 10, quorum: 3},
		{client: "erp@north", version: 9, quorum: 3},
		{client: "erp@north", version: 10, quorum: 1},
	} {
		cfg := &config.Config{
			ClientAuth: "signature", RulesVersion: test.version, AdminQuorum: test.quorum, Organisations: "north=0 south=1",
		}
		if got := ProvenOrganisation(cfg, test.client); got != test.want {
			t.Errorf("%+v: the name proves %q", test, got)
		}
	}
}
