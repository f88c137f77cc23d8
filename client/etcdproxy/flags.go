package etcdproxy

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// Flags turns etcd's command-line flags into the ports and options of a proxy for etcd's API. It is shared by "pbft
// serve --etcd" and "pbftd etcd". The flags that concern a proxy's door also apply to plain "pbft serve".

const (
	// ListenFlag is the name of the flag that sets Flags.Listen.
	ListenFlag    = "listen-client-urls"
	probesFlag    = "listen-metrics-urls"
	readyFlag     = "listen-ready-urls"
	accessLogFlag = "access-log"
	notifyFlag    = "watch-progress-notify-interval"
)

// aliases maps the names that earlier releases, or earlier versions of etcd, gave to flags to the current ones.
var aliases = map[string]string{
	"tls-cert": "cert-file", "tls-key": "key-file", "client-ca": "trusted-ca-file",
	"experimental-" + notifyFlag: notifyFlag,
}

// Flags holds the values of the flags.
type Flags struct {
	// Listen lists the addresses of etcd's API. Its value at the call of Define is the default.
	Listen []string

	set, shared                       *pflag.FlagSet // shared holds those of set that both proxies have.
	options                           Options
	certificates                      door.Certificates
	passwords                         passwordFlags
	listenHTTP, listenProbes, ciphers []string
	listenReady                       []string
	accessLog                         string
	minVersion, maxVersion            string
	clientAuth, anonymous             bool
	openOnLoopback                    bool // openOnLoopback is set by StandInForEtcd.

	// Check sets the remaining fields.
	api, ready, probes []door.Address
	tls                *door.TLS
}

// Define adds the flags to a command's flags.
func (f *Flags) Define(all *pflag.FlagSet) {
	fs := pflag.NewFlagSet("etcd", pflag.ContinueOnError)
	fs.SortFlags = false
	all.SortFlags = false
	f.set = fs

	f.defineShared()
	fs.AddFlagSet(f.shared)

	o := &f.options
	fs.StringSliceVar(&f.Listen, ListenFlag, f.Listen, "serve etcd's API at these `URLS`")
	fs.StringSliceVar(&f.listenHTTP, "listen-client-http-urls", nil, "serve it at these `URLS` too")
	fs.StringSliceVar(&f.listenReady, readyFlag, nil, "serve it at these `URLS` too, except while the cluster is lost")
	fs.StringSliceVar(&o.Advertised, "advertise-client-urls", nil,
		"list these `URLS` as the members: all your proxies, or their load balancer")
	fs.StringVar(&o.MemberName, "name", "", "the `NAME` of this proxy in that list")

	f.passwords.defineTokens(fs)
	fs.String("metrics", "", "ignored, because the `LEVEL` of detail is always etcd's extensive")
	fs.BoolVar(&o.ReadOnly, "read-only", false, "refuse all calls that could change the store")
	fs.BoolVar(&o.Strict, "strict", false, "follow etcd 3.7 more closely, as docs/reference/etcd.md describes")
	fs.DurationVar(&o.NotifyInterval, notifyFlag, NotifyInterval, "the `TIME` between progress notifications")
	fs.IntVar(&o.MaxTxnOps, "max-txn-ops", op.MaxTxnOps, "allow `N` operations in a transaction")
	fs.IntVar(&o.MaxRequestBytes, "max-request-bytes", DefaultRequestBytes,
		"allow requests of `N` bytes, within max_batch_bytes")

	all.AddFlagSet(fs)
	all.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(aliases[name], name))
	})
}

// defineShared defines the flags that both proxies have.
func (f *Flags) defineShared() {
	fs := pflag.NewFlagSet("door", pflag.ContinueOnError)
	fs.SortFlags = false
	f.shared = fs

	fs.StringSliceVar(&f.listenProbes, probesFlag, nil, "serve the health paths and metrics at these `URLS` too")

	c := &f.certificates
	fs.StringVar(&c.CertFile, "cert-file", "", "the `FILE` with the proxy's certificate (also --tls-cert)")
	fs.StringVar(&c.KeyFile, "key-file", "", "the `FILE` with that certificate's private key (also --tls-key)")
	fs.StringVar(&c.CAFile, "trusted-ca-file", "",
		"the `FILE` with the authorities that issue client certificates (also --client-ca)")
	fs.BoolVar(&f.clientAuth, "client-cert-auth", false, "require client certificates; --trusted-ca-file implies this")
	fs.StringVar(&c.CRLFile, "client-crl-file", "", "the `FILE` that lists revoked client certificates")
	fs.StringSliceVar(&c.Hostnames, "client-cert-allowed-hostname", nil,
		"accept only client certificates for one of these `HOSTS`")
	fs.StringVar(&f.minVersion, "tls-min-version", "TLS1.2", "the oldest `VERSION` of TLS: TLS1.2 or TLS1.3")
	fs.StringVar(&f.maxVersion, "tls-max-version", "TLS1.3", "the newest `VERSION` of TLS")
	fs.StringSliceVar(&f.ciphers, "cipher-suites", nil, "allow only these `SUITES` in TLS 1.2")

	f.passwords.define(fs)
	fs.BoolVar(&f.anonymous, AnonymousFlag, false, "serve everybody who can connect, without a password or a certificate")
	fs.StringVar(&f.accessLog, accessLogFlag, "", "append a line of JSON for each call to this `FILE` (- for stdout)")
}

// ReadEnv sets the flags that the command line omits from etcd's environment variables, such as ETCD_CERT_FILE.
func (f *Flags) ReadEnv() (err error) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		name := variable(flag.Name)
		value, isSet := os.LookupEnv(name)
		if err != nil || !isSet || flag.Changed {
			return
		}
		if value == "" {
			err = refuseEmpty(flag.Name, name)
			return
		}

		err = cli.RefuseSecret(name, flag, value)
		if err == nil && f.set.Set(flag.Name, value) != nil {
			err = cli.Misused(fmt.Errorf("%s must be a valid value for --%s, got %q", name, flag.Name, value))
		}
	})
	return err
}

func variable(flag string) string {
	return "ETCD_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// WarnOfIgnoredEnv names those of etcd's environment variables that are set in vain, and on which an operator may be
// relying for safety or capacity.
func (f *Flags) WarnOfIgnoredEnv(log *slog.Logger) {
	var ignored []string
	for _, flag := range []string{
		ListenFlag, "cert-file", "trusted-ca-file", "config-file", "initial-cluster", "quota-backend-bytes",
		"auto-compaction-retention", "client-cert-auth", "client-crl-file", "client-cert-allowed-hostname", "auto-tls",
		"tls-min-version", "cipher-suites", "auth-token", "host-whitelist", "read-only", UsersFlag, "root-password",
	} {
		if os.Getenv(variable(flag)) != "" && !f.set.Changed(flag) {
			ignored = append(ignored, variable(flag))
		}
	}
	if ignored != nil {
		log.Warn("some of etcd's environment variables have no effect on this command; see docs/reference/etcd.md",
			"ignored", strings.Join(ignored, ","))
	}
}

// FlagError is the handler of errors in the flags of a command that takes etcd's.
func FlagError(_ *cobra.Command, err error) error {
	if _, unknown := errors.AsType[*pflag.NotExistError](err); unknown {
		err = fmt.Errorf("%w; docs/reference/etcd.md says which of etcd's flags to remove", err)
	}
	return cli.Misused(err)
}

// Check validates the flags without contacting the cluster, and loads the certificates and the users. Problems with a
// later renewal of the certificates go to log.
func (f *Flags) Check(log *slog.Logger) (err error) {
	f.WarnOfIgnoredEnv(log)

	if err := cmp.Or(f.checkLimits(), f.checkProtections()); err != nil {
		return cli.Misused(err)
	}
	if err := f.checkAddresses(); err != nil {
		return cli.Misused(err)
	}
	if err := f.checkAccess(slices.Concat(f.api, f.ready)); err != nil {
		return cli.Misused(err)
	}

	if err := f.load(log); err != nil {
		return cli.BadConfig(err)
	}

	for _, a := range slices.Concat(f.api, f.ready) {
		if f.isOpenSocket(a) && f.certificates.CAFile != "" && f.passwords.file == "" {
			return cli.Misused(fmt.Errorf("the callers of unix://%s would need no certificate, despite --trusted-ca-file: "+
				"write unixs:// to require one, or require passwords with --%s", a.Addr, UsersFlag))
		}
	}
	return nil
}

// load reads the certificates and the users, and opens the access log.
func (f *Flags) load(log *slog.Logger) (err error) {
	if f.certificates.CertFile != "" {
		if f.tls, err = f.certificates.Load(log); err != nil {
			return err
		}
	}

	if f.anonymous {
		log.Info("serving everybody who can connect, because of --" + AnonymousFlag)
	}
	if f.options.Users, err = f.passwords.load(log); err != nil {
		return err
	}

	if f.accessLog != "" {
		if f.options.AccessLog, err = door.OpenAccessLog(f.accessLog, log); err != nil {
			return fmt.Errorf("--%s: %w", accessLogFlag, err)
		}
	}
	return nil
}

// Close finishes the access log, if there is one. Call it when the proxy has stopped.
func (f *Flags) Close() { f.options.AccessLog.Close() }

func (f *Flags) checkLimits() error {
	o := &f.options
	if !f.set.Changed(notifyFlag) || o.NotifyInterval == 0 { // As in etcd, 0 stands for the default.
		o.NotifyInterval = NotifyInterval
		if o.Strict {
			o.NotifyInterval = 10 * time.Minute // This is etcd's default.
		}
	}

	switch {
	case o.NotifyInterval < 100*time.Millisecond:
		return fmt.Errorf("--%s must be at least 100ms, or 0 for the default, got %v", notifyFlag, o.NotifyInterval)
	case min(o.MaxTxnOps, o.MaxRequestBytes) < 1:
		return fmt.Errorf("--max-txn-ops and --max-request-bytes must be positive, got %d and %d",
			o.MaxTxnOps, o.MaxRequestBytes)
	}
	return nil
}

func (f *Flags) checkTLS() (err error) {
	c := &f.certificates
	switch {
	case f.asksForCertificates() && slices.Contains([]string{c.CertFile, c.KeyFile, c.CAFile}, ""):
		return errors.New("to check client certificates, --cert-file, --key-file and --trusted-ca-file must be given " +
			"together; for passwords alone, remove the flags that concern client certificates")
	case (c.CertFile == "") != (c.KeyFile == ""):
		return errors.New("--cert-file and --key-file must be given together; the key with which the proxy signs goes " +
			"in --key")
	}

	oldest, badMin := tlsutil.GetTLSVersion(f.minVersion)
	newest, badMax := tlsutil.GetTLSVersion(f.maxVersion)
	if badMin != nil || badMax != nil || (newest != 0 && newest < oldest) {
		return fmt.Errorf("--tls-min-version and --tls-max-version must be TLS1.2 or TLS1.3, in ascending order, "+
			"got %q and %q", f.minVersion, f.maxVersion)
	}
	c.MinVersion = oldest
	c.MaxVersion = newest
	if len(f.ciphers) > 0 {
		if c.CipherSuites, err = tlsutil.GetCipherSuites(f.ciphers); err != nil {
			return fmt.Errorf("--cipher-suites: %w; use names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", err)
		}
	}
	return nil
}
