package pbftclient

import "context"

// This file holds the methods that deploy and inspect programs (docs/programs.md).

// PlanProgram prepares to replace the cluster's program with the given source. Only a key that is listed under admins
// can apply the plan. The cluster rejects it if that source is already active, or if another program is activated
// first.
//
// Neither PlanProgram nor [Client.PlanApproval] compiles the source, so check it with "pbftd program run" first. A
// source that does not compile fails to become active, and the old program stays.
func (c *Client) PlanProgram(ctx context.Context, source string) (*Plan, error) {
	return c.admin.planProgram(ctx, source)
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

// ProgramSource returns the source that has the given SHA-256, which it checks. The replicas keep the active program,
// those of the listed proposals, and all that have executed a batch of their history. The client's key needs
// [RightRead].
func (c *Client) ProgramSource(ctx context.Context, sha256 string) (string, error) {
	return c.admin.programSource(ctx, sha256)
}
