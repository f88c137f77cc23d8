package membership

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

func TestVersionsTravelOutsideTheValues(t *testing.T) {
	for _, versions := range []string{"", "rules_version: 1", "app_version: 4"} {
		c, err := config.Parse("test", []byte("nodes: [{host: localhost, port: 1}]\n"+versions))
		if err != nil {
			t.Fatal(err)
		}
		x := ConfigurationOf(c)
		if !bytes.Equal(SettingsOf(x), config.EncodeValues(c.Shared())) {
			t.Errorf("%q: the settings changed in a round trip through the Configuration %v", versions, x)
		}
		for _, v := range x.GetValues() {
			if strings.HasSuffix(v.GetName(), "_version") {
				t.Errorf("%q: older clients would refuse the value %s", versions, v.GetName())
			}
		}
	}
}
