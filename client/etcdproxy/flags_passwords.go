package etcdproxy

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/etcd/users"
)

const (
	// UsersFlag is the name of the flag that makes a proxy check passwords.
	UsersFlag = "users-file"
	// GenerateFlag is the name of the flag that creates the file of users.
	GenerateFlag  = "generate-password"
	plaintextFlag = "allow-plaintext-passwords"

	// defaultTokenSeconds is etcd's default.
	defaultTokenSeconds = 300
)

// passwordFlags holds the values of the flags that concern passwords.
type passwordFlags struct {
	file                string
	tokenSeconds        uint32
	generate, plaintext bool
}

func (p *passwordFlags) define(fs *pflag.FlagSet) {
	fs.StringVar(&p.file, UsersFlag, "", "require the password of a user in this `FILE`, in htpasswd's format")
	fs.BoolVar(&p.generate, GenerateFlag, false, "create that file if it is missing, with a password for the user "+
		users.FirstUser)
	fs.BoolVar(&p.plaintext, plaintextFlag, false, "with --"+UsersFlag+", serve other machines without TLS")
}

func (p *passwordFlags) defineTokens(fs *pflag.FlagSet) {
	fs.Uint32Var(&p.tokenSeconds, "auth-token-ttl", defaultTokenSeconds,
		"let an unused auth token expire after `SECONDS`")
}

func (p *passwordFlags) check() error {
	switch {
	case p.file != "":
		return nil
	case p.generate:
		return fmt.Errorf("--%s works only together with --%s", GenerateFlag, UsersFlag)
	case p.plaintext:
		return fmt.Errorf("--%s works only together with --%s", plaintextFlag, UsersFlag)
	}
	return nil
}

// load returns the users, or nil if the proxy checks no passwords.
func (p *passwordFlags) load(log *slog.Logger) (*users.Registry, error) {
	if p.file == "" {
		return nil, nil
	}

	if p.generate && !exists(p.file) {
		if err := users.Create(p.file); err != nil {
			return nil, fmt.Errorf("--%s: %w", GenerateFlag, err)
		}
		log.Info("created a file of users", "file", p.file, "user", users.FirstUser,
			"password_file", users.SecretFile(p.file), "curl_config", users.CurlFile(p.file))
	}

	seconds := p.tokenSeconds
	if seconds == 0 { // As in etcd, 0 stands for the default.
		seconds = defaultTokenSeconds
	}

	registry, err := users.Load(p.file, time.Duration(seconds)*time.Second)
	if err != nil {
		return nil, fmt.Errorf("--%s: %w", UsersFlag, err)
	}
	return registry, nil
}
