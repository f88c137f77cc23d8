package pbftclient

import (
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// ProvenOrganisation returns the organisation that a client id proves, such as north for erp@north/7, or "" if it
// proves none. Pass the id in a receipt, and the configuration with which [VerifyReceipt] has accepted that.
//
// A name proves its organisation only if cfg has rules_version 10 or later, lists that organisation, and has an
// admin_quorum above 1, because a lone administrator could pose as any organisation.
func ProvenOrganisation(cfg *config.Config, client string) string {
	ending := rules.EndingOf(request.NameOf(client))
	isGuarded := cfg.Signed() && cfg.RulesVersion >= rules.OwnClientsSince && cfg.AdminQuorum > 1
	if !isGuarded || !rules.ParseOwners(cfg.Organisations).Has(ending) {
		return ""
	}
	return ending
}
