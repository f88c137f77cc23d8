package config

import (
	"strconv"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// retention is the value of idempotency_retention.
type retention struct{ field *time.Duration }

func (k retention) read(v scalar) error {
	d, err := v.duration()
	if err != nil || d < rules.MinKeyRetention || d > rules.MaxKeyRetention || d%time.Second != 0 {
		return must("be a whole number of seconds between 1 second and %d days", rules.MaxKeyRetention/day).
			withAdvice("write a number of seconds, or add a unit, as in 30 min, 24 h or 7 days")
	}
	*k.field = d
	return nil
}

func (k retention) text() string { return strconv.FormatInt(int64(*k.field/time.Second), 10) }

func (c *Config) keyLimits() rules.KeyLimits {
	return rules.KeyLimits{Retention: c.IdempotencyRetention, Memory: c.IdempotencyMemory}
}

// checkKeyLimits refuses the settings for idempotency keys under rules that have no such keys.
func (p *parser) checkKeyLimits() {
	c := p.config
	if c.RulesVersion >= rules.KeysSince {
		return
	}

	for _, v := range c.keyLimits().Values() {
		p.fail(p.lines[v.Name], "%s needs %s %d, got %d", v.Name, rules.RulesVersionName, rules.KeysSince, c.RulesVersion)
	}
}
