package pbftclient

import "context"

// This file holds the methods that deploy and inspect programs (docs/programs.md).

// PlanProgram prepares to replace the cluster's program with the given source. Only a key that is listed under admins
// can apply the plan. The cluster rejects it if that source is already active, or if another program is activated
// first.
//
// A source that has been active before keeps the version of the language in which it last ran. Any other gets the
// cluster's app_version.
//
// The replicas try the program's function upgrade on their current state, and undo its changes. If it fails, or the
// source does not compile, [Client.Apply] and [Client.DryRun] refuse the plan with a [*RejectedError], unless you call
// [Plan.Force]. If too few replicas are new enough for such a trial, [Plan.Changes] has a warning.
//
// They also refuse a new source whose upgrade is the same as the active program's, unless you call [Plan.Force].
//
// [Plan.Changes] has a warning if the indentation is ambiguous, and the other administrators' clients then refuse to
// approve.
func (c *Client) PlanProgram(ctx context.Context, source string) (*Plan, error) {
	return c.admin.planProgram(ctx, source, nil)
}

// PlanProgramIn is like [Client.PlanProgram], but takes the version of the language. The cluster rejects the plan if
// that exceeds its app_version.
func (c *Client) PlanProgramIn(ctx context.Context, source string, language uint64) (*Plan, error) {
	return c.admin.planProgram(ctx, source, &language)
}

// AwaitActivation waits until the replicas have tried the program of an enacted proposal. If it has failed to become
// active, the error is a [*RejectedError]. If ctx ends first, the error matches [ErrOutcomeUnknown].
//
// [Client.Apply] already waits in this way if it gives the last approval.
func (c *Client) AwaitActivation(ctx context.Context, id ProposalID) (Effect, error) {
	return c.admin.awaitActivation(ctx, 0, id.String())
}

// ActiveProgram returns the SHA-256 of the active program in hexadecimal, or "" if none has been deployed. It takes the
// answer from [Client.Audit], and so needs [RightRead]. If the cluster runs another application, the error is a
// [*RejectedError].
func (c *Client) ActiveProgram(ctx context.Context) (string, error) {
	return c.admin.activeProgram(ctx)
}

// ProgramAt is like [Client.ActiveProgram], but names the program that executed batch n, such as the batch of a
// receipt. Unless a quorum has executed that batch, the error matches [ErrNotExecuted].
func (c *Client) ProgramAt(ctx context.Context, n uint64) (string, error) {
	return c.admin.programAt(ctx, n)
}

// ProgramLanguage returns the version of the language in which the program with the given SHA-256 last became active,
// in batch n or earlier. It reports false if that never happened. Pass [math.MaxUint64] to search the whole audit
// trail. The client's key needs [RightRead].
func (c *Client) ProgramLanguage(ctx context.Context, sha256 string, n uint64) (language uint64, ok bool, err error) {
	return c.admin.programLanguage(ctx, sha256, n)
}

// ProgramSource returns the source that has the given SHA-256, which it checks. The replicas keep the active program,
// those of the listed proposals, and all that have executed a batch of their history. The client's key needs
// [RightRead].
func (c *Client) ProgramSource(ctx context.Context, sha256 string) (string, error) {
	return c.admin.programSource(ctx, sha256)
}
