package etcdproxy

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// This file decides who may call a proxy. Every command that starts one from flags relies on it.

// AnonymousFlag is the name of the flag that lets a proxy serve callers who have not authenticated.
const AnonymousFlag = "allow-anonymous"

// protections lists the flags whose absence makes a proxy less safe.
var protections = []string{
	UsersFlag, "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "client-crl-file",
	"client-cert-allowed-hostname", "tls-min-version", "cipher-suites", "read-only", accessLogFlag,
}

// refuseEmpty returns an error if a flag whose value is empty is a protection, because an unset variable in a script
// must not switch one off. source names the flag or the environment variable from which the value comes.
func refuseEmpty(flag, source string) error {
	if !slices.Contains(protections, flag) {
		return nil
	}
	return cli.Misused(fmt.Errorf("%s is empty; give it a value, or remove it to do without that protection", source))
}

// checkProtections returns an error if the flags that protect a proxy are empty, incomplete or contradictory.
func (f *Flags) checkProtections() (err error) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		if text := flag.Value.String(); flag.Changed && (text == "" || text == "[]") {
			err = cmp.Or(err, refuseEmpty(flag.Name, "--"+flag.Name))
		}
	})
	if err != nil {
		return err
	}

	if f.anonymous && (f.passwords.file != "" || f.asksForCertificates()) {
		return fmt.Errorf("--%s contradicts --%s and the flags for client certificates; remove one or the other",
			AnonymousFlag, UsersFlag)
	}
	return cmp.Or(f.passwords.check(), f.checkTLS())
}

// asksForCertificates reports whether any of the flags that concern client certificates is given.
func (f *Flags) asksForCertificates() bool {
	c := &f.certificates
	return f.clientAuth || len(c.Hostnames) > 0 || c.CAFile != "" || c.CRLFile != ""
}

// An OpenError says that a proxy would serve strangers at an address.
type OpenError struct{ door.Address }

func (e OpenError) Error() string {
	return fmt.Sprintf("whoever can reach %s://%s could act with the proxy's key; require passwords with --%s, or client "+
		"certificates with https and --trusted-ca-file, or listen at unix:PATH; to serve everybody, use --%s",
		e.Scheme(), e.Addr, UsersFlag, AnonymousFlag)
}

// checkAccess returns an error unless the callers at each address must authenticate, or the operator has waived that.
func (f *Flags) checkAccess(addresses []door.Address) error {
	for _, a := range addresses {
		hasUsers := f.passwords.file != ""
		if hasUsers && a.IsExposed() && !f.passwords.plaintext {
			return fmt.Errorf("passwords and auth tokens would cross the network to %s unencrypted: use https with "+
				"--cert-file and --key-file or, if you trust that network, add --%s", a.Addr, plaintextFlag)
		}

		checksCertificates := a.Secure && f.certificates.CAFile != ""
		waived := f.anonymous || (f.openOnLoopback && a.IsLoopback())
		if !hasUsers && !checksCertificates && !a.HasPermissions() && !waived {
			return OpenError{Address: a}
		}
	}
	return nil
}

// StandInForEtcd gives the defaults of "pbftd etcd" to a proxy for the cluster in dir. It checks the passwords that an
// import has left there, and is otherwise as open to its own machine as etcd is. Call it between ReadEnv and Check.
func (f *Flags) StandInForEtcd(dir string) {
	file := filepath.Join(dir, users.ImportedFile)
	if exists(file) && !f.anonymous && !f.set.Changed(UsersFlag) {
		f.passwords.file = file
	}

	// These variables may have protected the etcd that this command replaces, and have no effect here.
	f.openOnLoopback = os.Getenv(variable("config-file")) == "" && os.Getenv(variable("root-password")) == ""
}

// exists reports whether a file exists. A broken link does, so that it leaves a proxy closed.
func exists(file string) bool {
	_, err := os.Lstat(file)
	return err == nil
}

// CheckImported returns an error if a cluster's data needed a password in etcd, and would now need none. Neither a
// certificate nor a socket is a substitute, because etcd asked for the password in addition to them.
func (f *Flags) CheckImported(c *config.Config) error {
	if f.passwords.file != "" || f.anonymous {
		return nil
	}

	file, needed := ImportedUsers(c)
	if !needed {
		return nil
	}

	remedy := fmt.Sprintf("add --%s %s", UsersFlag, escape.ShellWord(file))
	if !exists(file) {
		remedy = fmt.Sprintf("put a copy of %s there and %s, with --%s if you have no copy", users.ImportedFile, remedy,
			GenerateFlag)
	}
	return cli.BadConfig(fmt.Errorf("the data of the cluster in %s needed a password in etcd, so %s; to serve it "+
		"without passwords, use --%s, or see docs/etcd.md#keep-your-passwords", c.File, remedy, AnonymousFlag))
}

// ImportedUsers returns where an import leaves a cluster's users, and reports whether its data needed a password.
func ImportedUsers(c *config.Config) (file string, needed bool) {
	file = filepath.Join(filepath.Dir(c.File), users.ImportedFile)

	// A file of users is the only trace of an import that did not mark the configuration. No import is in epoch 0.
	return file, c.HadPasswords || (c.StateMachine == "etcd" && c.Epoch > 0 && exists(file))
}
