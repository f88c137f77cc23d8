package config

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// sizeOrOff is a size, or 0 if it is turned off.
type sizeOrOff struct{ size }

func (k sizeOrOff) read(v scalar) error {
	var off bool
	if err := (optOut{&off}).read(v); err == nil && off {
		*k.field = 0
		return nil
	}

	err := k.size.read(v)
	if r, ok := errors.AsType[requirement](err); ok {
		r.must += ", or be the word " + rules.OwnSpacesOff
		return r
	}
	return err
}

func (k sizeOrOff) text() string {
	if *k.field == 0 {
		return rules.OwnSpacesOff
	}
	return k.size.text()
}

// checkOwnSpaces refuses own_spaces under rules that lack it, and says if it gives nobody a space.
func (p *parser) checkOwnSpaces() {
	switch c := p.config; {
	case c.OwnSpaces == 0:
	case c.RulesVersion < rules.OwnSpacesSince:
		p.fail(p.lines[rules.OwnSpacesName], "%s needs %s %d, got %d",
			rules.OwnSpacesName, rules.RulesVersionName, rules.OwnSpacesSince, c.RulesVersion)
	case !rules.CanOwnSpaces(c.StateMachine):
		p.note("%s has no effect while state_machine is %s", rules.OwnSpacesName, c.StateMachine)
	case c.Organisations == "":
		p.note("%s has no effect while %s names nobody", rules.OwnSpacesName, rules.OrganisationsName)
	}
}
