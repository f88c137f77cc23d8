package config

import (
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// owners lists the members of each organisation.
type owners struct{ word }

func (k owners) read(v scalar) error {
	o := rules.ParseOwners(v.text)
	if _, empty := o[""]; empty || len(o) != len(strings.Fields(v.text))+strings.Count(v.text, ",") {
		return must("consist of entries NAME=INDEX,KEY that are separated by spaces, and list no member twice")
	}
	if err := o.Check(); err != nil {
		return must("have valid names").withAdvice("%v", err)
	}
	*k.field = o.String()
	return nil
}

// checkOwners drops the members that the file no longer has, so that removing one takes a single edit.
func (p *parser) checkOwners() {
	c := p.config
	if c.Organisations != "" && c.RulesVersion < rules.OrganisationsSince {
		p.fail(p.lines[rules.OrganisationsName], "%s needs %s %d, got %d",
			rules.OrganisationsName, rules.RulesVersionName, rules.OrganisationsSince, c.RulesVersion)
	}
	if current := c.settings().Organisations; current != c.Organisations {
		p.note("%s lists members that the cluster does not have, which are ignored", rules.OrganisationsName)
		c.Organisations = current
	}
}
