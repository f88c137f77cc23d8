package pbftclient

import (
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// ProvenOrganisation returns the organisation that a client id proves, such as north for erp@north/7, or "" if it
// proves none. Pass the id in a receipt, and the configuration with which [VerifyReceipt] has accepted that.
//
// A name proves its organisation only if cfg has rules_version 10 or later, lists that organisation, and has an
// admin_quorum above 1, because a lone administrator could pose as any organisation. An administrator's
// id proves it only if cfg is also a founding file, of epoch 0.
func ProvenOrganisation(cfg *config.Config, client string) string {
	ending := rules.EndingOf(request.NameOf(client))
	if request.NameOf(client) == request.AdminClient {
		ending = organisationOfAdmin(cfg, request.OwnerOf(client))
	}
	isGuarded := cfg.Signed() && cfg.RulesVersion >= rules.OwnClientsSince && cfg.AdminQuorum > 1
	if !isGuarded || !rules.ParseOwners(cfg.Organisations).Has(ending) {
		return ""
	}
	return ending
}

// organisationOfAdmin returns the organisation of the only administrator whose key has the given id, or "".
func organisationOfAdmin(cfg *config.Config, id string) string {
	// Version 0 of the rules let any administrator use any id, and a later file cannot show that it was never in force.
	if cfg.Epoch > 0 {
		return ""
	}

	matches := slices.DeleteFunc(slices.Clone(cfg.Admins), func(text string) bool {
		key, err := crypto.ParsePublicKey(text)
		return err != nil || request.AdminID(request.Key(key)) != id
	})
	if len(matches) != 1 {
		return ""
	}
	return rules.ParseOwners(cfg.Organisations)[matches[0]]
}
