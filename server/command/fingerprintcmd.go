package command

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) fingerprintCommand() *cobra.Command {
	var dir string
	var noKeys bool
	cmd := &cobra.Command{
		Use:   "fingerprint [FILE]",
		Short: "Check a configuration that another organisation has assembled, and print its fingerprint",
		Long: `fingerprint checks that the configuration FILE (default: ` + defaultConfig + `) contains this
organisation's keys, ` + founderKey + ` and ` + adminKey + `. It prints the members, every setting
that differs from its default, and the fingerprint that "` + p.names.Self + ` assemble" prints.
The fingerprint covers everything except ` + strings.Join(founding.OfOneHost, " and ") + `. If there is a
` + certificates + ` beside FILE, it must contain no certificates but the replicas'.
A new cluster's id must follow from the description that you have made last.

Auditors and clients, who have no key in the configuration, add --no-keys.

Exit codes: 0 all checks passed, 1 a check failed or no key was found, 2 FILE is invalid.`,
		Args: cli.Args(0, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			file := filepath.Join(dir, defaultConfig)
			if len(args) > 0 {
				file = args[0]
			}
			return p.fingerprint(dir, file, noKeys)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "",
		"the `DIR` that holds this organisation's keys (default: FILE's directory, or else the current one)")
	cmd.Flags().BoolVar(&noKeys, "no-keys", false, "do not look for your keys, because you are not a member")
	return cmd
}

func (p *program) fingerprint(dir, file string, noKeys bool) error {
	cfg, err := config.Load(file)
	if err != nil {
		return cli.BadConfig(err)
	}
	if dir == "" {
		dir = filepath.Dir(file)
		if !exists(filepath.Join(dir, founderKey)) && !exists(keys.AdminFile(dir)) {
			dir = "."
		}
	}

	own := ownKeys{replica: -1, admin: -1, outsider: true}
	if !noKeys {
		if own, err = findOwnKeys(dir, cfg); err != nil {
			return err
		}
		if err := p.checkOrigin(file, cfg, dir); err != nil {
			return err
		}
	}

	if err := p.printFingerprint(file, cfg, own); err != nil {
		return err
	}
	if noKeys && cli.IsFormerVersion(file) { // The certificates beside an earlier version are those of the current one.
		return nil
	}
	if err := p.checkCertificates(filepath.Join(filepath.Dir(file), certificates), cfg); err != nil {
		return err
	}
	if own.replica < 0 && own.admin < 0 && !own.outsider {
		return errors.New("none of your keys was found, so the file may lack them: name their directory with --dir. " +
			"If you are not a member, add --no-keys")
	}
	return nil
}

// checkCertificates checks a file of certificates that may have come with the configuration.
func (p *program) checkCertificates(file string, c *config.Config) error {
	if !exists(file) {
		return nil
	}
	text, err := cli.ReadInput(file, p.stdin, founding.MaxFile)
	if err != nil {
		return err
	}
	if len(text) > founding.MaxFile {
		err = errors.New("it is too large")
	} else {
		err = founding.CheckCertificates(c, text)
	}
	if err != nil {
		return fmt.Errorf("%s does not belong to this configuration: %w\nThe fingerprint does not cover that file, which "+
			"goes out of date when keys or hosts change. Delete it, unless you are checking an old configuration: "+
			"\"pbft certs\" writes it once the cluster runs", file, err)
	}

	for i, n := range c.Nodes {
		if !n.Removed && founding.FindCertificates(n, text) == nil {
			p.names.Notef(p.stderr, "%s has no certificates for replica %d; \"%s certs\" adds them once that replica runs",
				file, i, p.names.Other)
		}
	}
	return nil
}

// ownKeys records where this organisation's keys appear in a configuration.
type ownKeys struct {
	dir            string
	replica, admin int  // replica and admin index Nodes and Admins, or are -1 if the key file is not in dir.
	outsider       bool // outsider is set if the user expects no key in the configuration.
}

// findOwnKeys reads the keys in dir and looks them up in a configuration. It fails if the configuration lacks one of
// them. A missing key file is not an error, because the administrator's key is best kept on another machine.
func findOwnKeys(dir string, c *config.Config) (own ownKeys, err error) {
	var replicas []string
	for _, n := range c.Nodes {
		replicas = append(replicas, n.Key)
	}
	own.dir = dir
	own.replica, err = findKey(filepath.Join(dir, founderKey), "replica", replicas)
	if err != nil {
		return own, err
	}
	own.admin, err = findKey(keys.AdminFile(dir), "administrator", c.Admins)
	return own, err
}

func findKey(file, whose string, members []string) (int, error) {
	if !exists(file) {
		return -1, nil
	}
	key, err := keys.ReadPublic(file)
	if err != nil {
		return -1, err
	}
	line := crypto.FormatPublicKey(key)
	i := slices.Index(members, line)
	if i < 0 {
		return -1, fmt.Errorf("the key in %s (%s) does not belong to any %s of this cluster: "+
			"your own description is missing or outdated, or somebody has replaced it; do not use this configuration",
			file, line, whose)
	}
	return i, nil
}

// printFingerprint prints what an organisation must check before it starts its replica.
func (p *program) printFingerprint(file string, c *config.Config, own ownKeys) error {
	settings, err := founding.Settings(c)
	if err != nil {
		return err
	}
	fingerprint, err := founding.Fingerprint(c)
	if err != nil {
		return err
	}

	yours := map[bool]string{true: "  (yours)"}
	owners := founding.Owners(c)
	var b bytes.Buffer
	fmt.Fprintf(&b, "%d replicas, of which %d may be faulty:\n", c.NumReplicas(), c.F())
	for i, n := range c.Nodes {
		if !n.Removed {
			fmt.Fprintf(&b, "  %s  %s  %s, peer port %d%s\n",
				owners.Label(fmt.Sprint(i)), n.Key, n.Addr(), n.PeerPort, yours[i == own.replica])
		}
	}

	if n := rules.CountAdmins(c.Admins); n == 1 {
		b.WriteString("1 administrator, who decides alone:\n")
	} else {
		fmt.Fprintf(&b, "%d administrators, of which %d must approve a change:\n", n, max(c.AdminQuorum, 1))
	}
	for i, key := range c.Admins {
		fmt.Fprintf(&b, "     %s%s\n", owners.Label(key), yours[i == own.admin])
	}

	b.WriteString(describeApp(c.StateMachine))
	b.WriteString(founding.DescribeSpaces(c))
	b.WriteString("Settings that differ from their defaults:\n")
	ofOneHost := map[bool]string{true: "  (not in the fingerprint)"}
	for _, v := range settings {
		if v.Name == rules.OrganisationsName { // The lists above have the names.
			continue
		}
		fmt.Fprintf(&b, "  %s: %s%s\n", v.Name, escape.Printable(v.Value),
			ofOneHost[slices.Contains(founding.OfOneHost, v.Name)])
	}

	fmt.Fprintf(&b, "\nFingerprint: %s\n\n", fingerprint)
	b.WriteString("Compare the whole fingerprint with every other organisation, by telephone or in person.\n")
	if own.replica >= 0 && c.Epoch == 0 { // A later epoch needs an imported or recovered state first.
		fmt.Fprintf(&b, "If everyone has the same one, start your replica: %s\n", p.startLine(file, own))
		fmt.Fprintf(&b, "Once all replicas have started, the administrators run: %s found\n", p.names.Other)
	}

	for _, warning := range p.warningsOf(c, own) {
		p.names.Notef(p.stderr, "warning: %s", warning)
	}
	if _, err := p.stdout.Write(b.Bytes()); err != nil {
		return err
	}
	return p.emitFingerprint(file, c, own, settings, fingerprint)
}

// startLine returns the command that starts this organisation's replica.
func (p *program) startLine(file string, own ownKeys) string {
	line := fmt.Sprintf("%s -i %d -c %s", p.names.Self, own.replica, escape.ShellWord(file))
	if filepath.Dir(file) != filepath.Clean(own.dir) || exists(keyFile(file, own.replica)) {
		line += " --key " + escape.ShellWord(filepath.Join(own.dir, founderKey))
	}
	return line
}

// warningsOf returns warnings about anything that could not be checked, that gives some party more power than a founder
// should have, or that makes a replica's address unusable.
func (p *program) warningsOf(c *config.Config, own ownKeys) (warnings []string) {
	warn := func(applies bool, format string, args ...any) {
		if applies {
			warnings = append(warnings, fmt.Sprintf(format, args...))
		}
	}
	const unchecked = "there is no %s, so it was not checked that your %s's key is in the configuration"
	warn(own.replica < 0 && !own.outsider, unchecked, filepath.Join(own.dir, founderKey), "replica")
	warn(own.admin < 0 && !own.outsider, unchecked, filepath.Join(own.dir, adminKey), "administrator")
	_, err := p.apps.Find(c.StateMachine)
	warn(err != nil && !own.outsider, "this server cannot run the cluster: %v", err)
	warn(len(c.Joining) > 0, "the comment \"# no vote yet\" marks %s, whose signatures would not count on receipts; "+
		"a new cluster has no such comments", strings.Join(c.Joining, " and "))
	return append(warnings, founding.Warnings(c)...)
}
