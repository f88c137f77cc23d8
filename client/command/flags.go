package command

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
)

// defaultConfig is the default configuration file.
const defaultConfig = "pbft.yaml"

// options holds the flags that all commands share.
type options struct {
	config      string
	configGiven bool
	replicas    []string
	key         string
	warn        func(text string) // warn prints a warning on standard error. It may be nil.
	withoutKey  func() error      // withoutKey, if it is not nil, refuses to let the administrator's key be the default.
}

// loadConfig reads the configuration file, which may have been written for a newer release.
func (o *options) loadConfig() (*config.Config, error) {
	cfg, ignored, err := config.LoadForClient(o.config)
	if len(ignored) > 0 && o.warn != nil {
		o.warn(fmt.Sprintf("ignoring keys in %s that are misspelt or belong to a newer release: %s",
			o.config, strings.Join(ignored, ", ")))
	}
	return cfg, err
}

func (o *options) define(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.StringVarP(&o.config, "config", "c", defaultConfig, "configuration `FILE`")
	fs.StringVar(&o.key, "key", "",
		"the `FILE` with this client's private key, or its public key to sign through ssh-agent "+
			"(default: "+adminKey+" or admin.pub beside the configuration)")
	fs.StringSliceVar(&o.replicas, "replicas", nil,
		"use these public addresses, `HOST:PORT,…` in the order of the indexes, instead of the configured ones; "+
			"the configuration is then read only if you name it with -c")
	cli.MentionEnv(fs, "config", "key")
	_ = cli.ReadEnv(fs, "config", "key") // This cannot fail, because these flags accept any string.
}

// line returns a command line of this program for the same cluster, ready to be copied.
func (p *program) line(words ...any) string {
	line := p.names.Self
	if p.options.configGiven {
		line += " -c " + escape.ShellWord(p.options.config)
	}
	if p.options.replicas != nil {
		line += " --replicas " + escape.ShellWord(strings.Join(p.options.replicas, ","))
	}
	if p.options.key != "" {
		line += " --key " + escape.ShellWord(p.options.key)
	}
	for _, w := range words {
		line += " " + escape.ShellWord(fmt.Sprint(w))
	}
	return line
}

// oldFlags maps the flags of the original program to their current spellings. See cli.ReplaceFlags.
var oldFlags = map[string]string{
	"-id": "--client_id", "--client-id": "--client_id",
	"-nm": "--num_messages", "--num-messages": "--num_messages",
}
