package health

import "github.com/pbft-go/pbft/internal/protocol/rules"

// Program returns the SHA-256 of the active program, or "" if none has been deployed. It reports false unless f+1
// voters agree on that, and on the cluster running programs at all.
func (c *Cluster) Program() (sha256 string, ok bool) {
	type statement struct {
		runsPrograms bool
		sha256       string
	}

	agreed, ok := Agreed(c, func(x *Claim) statement {
		return statement{
			runsPrograms: rules.RunsPrograms(x.GetStateMachine(), x.GetRulesVersion()),
			sha256:       x.GetProgram().GetSha256(),
		}
	})
	if !ok {
		return "", false
	}
	return agreed.sha256, agreed.runsPrograms
}
