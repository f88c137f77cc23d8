//go:build !quick

package command

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
)

func TestNoErrorShowsAMisplacedSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	keyFile(t, "shop.pem")
	text, err := os.ReadFile("shop.pem")
	if err != nil {
		t.Fatal(err)
	}
	key := string(text)
	body := strings.Split(key, "\n")[1]
	if err := os.WriteFile("passphrase", []byte("hunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PBFT_PASSPHRASE_FILE", "hunter2")
	shows := func(message string) bool {
		return strings.Contains(message, body[24:40]) || strings.Contains(message, "hunter2")
	}

	for _, args := range [][]string{
		{"status", "--key", key}, {"status", "-c", key}, {"status", "-c", "shop.pem"}, {"status", "-c", "passphrase"},
		{"status", "--timeout", key}, {"key", key}, {"key", body}, {"key", "--protect", "shop.pem"}, {body},
		{"serve", "--etcd", "http://root:hunter2@localhost"},
	} {
		var out strings.Builder
		p := &program{names: cli.Names{Short: "pbft", Self: "pbft"}, stdout: &out, stderr: &out}
		if code := p.main(args); code == exitOK || shows(out.String()) {
			t.Errorf("%.30q ends with code %d and %q", args, code, &out)
		}
	}

	for name, call := range map[string]func() error{
		"ReadKey":         func() error { _, _, err := pbftclient.ReadKey(key); return err },
		"NewKey":          func() error { _, err := pbftclient.NewKey(key, "shop"); return err },
		"Load of a key":   func() error { _, err := config.Load(key); return err },
		"Load of a file":  func() error { _, err := config.Load("shop.pem"); return err },
		"Parse of admins": func() error { _, err := config.Parse("", []byte("admins: ["+body+"]")); return err },
		"New": func() error {
			_, err := pbftclient.New(pbftclient.Options{Replicas: []string{"root:hunter2@127.0.0.1:1"}})
			return err
		},
	} {
		if err := call(); err == nil || shows(err.Error()) {
			t.Errorf("%s returns %v", name, err)
		}
	}
	if files, _ := os.ReadDir("."); len(files) != 2 {
		t.Errorf("a file was named after the key: %v", files)
	}
}
