package config

import (
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// version is an agreed version, which is left out of the digest while it is 0.
type version struct{ field *uint64 }

func (k version) read(v scalar) error {
	n, err := v.decimal()
	if err != nil || n < 0 || n > rules.MaxVersion {
		return v.mustBeBetween(0, rules.MaxVersion)
	}
	*k.field = uint64(n)
	return nil
}

func (k version) text() string { return strconv.FormatUint(*k.field, 10) }

// raise is like read, but refuses to lower the version, because a running cluster's versions never decrease.
func (k version) raise(v scalar) error {
	var n uint64
	if err := (version{&n}).read(v); err != nil {
		return err
	}
	if n < *k.field {
		return must("be at least %d", *k.field).withAdvice("a version cannot be lowered")
	}
	*k.field = n
	return nil
}

// versions returns the agreed versions, with the version of the rules raised to what the other values require.
func (c *Config) versions() rules.Versions {
	v := rules.Versions{Rules: c.RulesVersion, App: c.AppVersion}
	if c.needsVersion1() != "" {
		v.Rules = max(v.Rules, 1)
	}
	return v
}

// needsVersion1 returns the name of a key whose value requires version 1 of the rules, or "" if there is none.
func (c *Config) needsVersion1() string {
	switch {
	case c.AppVersion > 0:
		return rules.AppVersionName
	case c.AdminQuorum > 1:
		return rules.AdminQuorumName
	}
	return ""
}

// checkVersions raises the version of the rules to the one that the other values need.
func (p *parser) checkVersions() {
	c := p.config
	if needed := c.versions().Rules; c.RulesVersion < needed {
		p.note("%s was raised from %d to %d, because %s requires it",
			rules.RulesVersionName, c.RulesVersion, needed, c.needsVersion1())
		c.RulesVersion = needed
	}
}
