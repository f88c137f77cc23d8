package membership

import (
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Configuration carries the versions and admin_quorum in fields of their own, and the encoded settings have them
// among the other values. These functions convert in both directions.

// SettingsOf returns the encoded settings of a configuration, including its versions.
func SettingsOf(x *pbftv1.Configuration) []byte {
	var values []config.Value
	versions := rules.Versions{Rules: x.GetRulesVersion(), App: x.GetAppVersion()}
	for _, v := range rules.NewerValues(versions, int(x.GetAdminQuorum())) {
		values = append(values, config.Value(v))
	}
	for _, v := range x.GetValues() {
		values = append(values, config.Value{Name: v.GetName(), Value: v.GetValue()})
	}
	return config.EncodeValues(values)
}

// ConfigurationOf returns a configuration with the shared values and the versions of c. The
// caller fills in the fields that describe the epoch.
func ConfigurationOf(c *config.Config) *pbftv1.Configuration {
	x := &pbftv1.Configuration{RulesVersion: c.RulesVersion, AppVersion: c.AppVersion}
	if c.AdminQuorum > 1 {
		x.AdminQuorum = uint32(c.AdminQuorum)
	}
	for _, v := range c.Shared() {
		if !rules.IsNewer(v.Name) {
			x.Values = append(x.Values, &pbftv1.ConfigValue{Name: v.Name, Value: v.Value})
		}
	}
	return x
}
