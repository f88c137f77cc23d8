package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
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

func TestAnAdministratorsIDProvesItsOrganisationOnlyUnderAFoundingFile(t *testing.T) {
	text := func(key request.Key) string { return crypto.FormatPublicKey(key[:]) }
	valid := func(key request.Key) request.Key { // Only some byte strings are keys.
		for ; ; key[20]++ {
			if _, err := crypto.ParsePublicKey(text(key)); err == nil {
				return key
			}
		}
	}
	north, south, twin := valid(request.Key{7}), valid(request.Key{8}), valid(request.Key{8, 31: 1})
	owners := "north=0," + text(north) + " south=1," + text(south) + " east=2," + text(twin)
	for _, test := range []struct {
		client, want string
		epoch        uint64
	}{
		{client: request.AdminID(north), want: "north"},
		{client: request.AdminID(north) + "/7@south", want: "north"},
		{client: request.AdminID(north), epoch: 1},
		{client: request.AdminID(north) + "0"},
		{client: request.AdminID(south)},
		{client: request.AdminID(request.Key{3})},
		{client: "admin"},
	} {
		cfg := &config.Config{
			ClientAuth: "signature", RulesVersion: 10, AdminQuorum: 2, Organisations: owners, Epoch: test.epoch,
			Admins: []string{text(north), text(south), text(twin)},
		}
		if got := ProvenOrganisation(cfg, test.client); got != test.want {
			t.Errorf("%+v: the id proves %q", test, got)
		}
	}
}
