//go:build !quick

package command

import (
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
)

func TestANextKeyBelongsToTheClientOfThePresentOne(t *testing.T) {
	dir := t.TempDir()
	sure(pbftclient.NewKey(filepath.Join(dir, "proxy.pem"), "north-proxy"))

	for file, want := range map[string]string{"proxy.pem.next": "north-proxy", "web.pem.next": "web", "app.pem": "app"} {
		if got := nameForKey(filepath.Join(dir, file)); got != want {
			t.Errorf("%s is created for %q, want %q", file, got, want)
		}
	}
}
