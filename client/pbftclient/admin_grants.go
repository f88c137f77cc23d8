package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/redact"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	// defaultIDs is the number of client ids that PlanGrant gives a name by default.
	defaultIDs = 16

	// holderIDs replaces defaultIDs for a grant of RightAdmin while admin_quorum is above 1. In that case, the number also
	// limits the client ids that the holder may grant to others, and a single such grant would use up defaultIDs.
	holderIDs = 256

	// lookupTimeout limits the time that PlanGrant spends on finding the name's current grant.
	lookupTimeout = 2 * time.Second

	// grantsPerPage is the number of grants in a full page of a replica's list.
	grantsPerPage = 1000
)

// A GrantInfo describes a name that has, or once had, a grant.
type GrantInfo struct {
	Name   string
	Key    string // Key is the public key as "pbft key" prints it. It is empty if the grant has been revoked.
	Rights Rights // Rights is 0 if the grant has been revoked.
	IDs    uint32 // IDs is the maximum number of client ids, including the name itself.

	// Manager is the holder of [RightAdmin] who granted the name and may change it. It is set only while admin_quorum is
	// above 1.
	Manager string

	// Organisation is the organisation whose removal revokes the name. It is empty or "none" if there is none.
	Organisation string
}

// NewGrant returns a grant of rights to the holder of a public key, which is written as "pbft key" prints it. Its IDs
// field is 0, for which [Client.PlanGrant] chooses a default.
func NewGrant(name, key string, rights Rights) (Grant, error) {
	public, err := crypto.ParsePublicKey(key)
	if err != nil {
		return Grant{}, invalidf("the key is %w", err)
	}
	return Grant{Name: name, Key: request.Key(public), Rights: rights}, nil
}

// NewKey creates a private key for the client with the given name, and saves it in a new file for [ReadKey]. It returns
// the public key, which an administrator needs for [NewGrant]. It never overwrites a file.
func NewKey(file, name string) (public string, err error) {
	if err := redact.CheckPath(file); err != nil {
		return "", markedError{error: err, mark: ErrInvalid}
	}
	if err := request.CheckClient(name); err != nil {
		return "", markedError{error: err, mark: ErrInvalid}
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return "", err
	}
	key, err := keys.MakeClient(file, name)
	if err != nil {
		return "", err
	}
	return publicKey(key), nil
}

func (adm *admin) grants(ctx context.Context) ([]GrantInfo, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) ([]GrantInfo, error) {
		if err := v.Confirm(ctx); err != nil {
			return nil, cmp.Or(needQuorum(v), err)
		}
		return askGrants(ctx, v)
	})
}

func askGrants(ctx context.Context, v *clusterview.View) (all []GrantInfo, err error) {
	for after := ""; ; after = all[len(all)-1].Name {
		page, err := clusterview.AskAgreed(ctx, v, listGrants(after))
		d, disagreed := errors.AsType[*quorum.Disagreement](err)
		isDenial := func(err error) bool { return errors.Is(err, clusterview.ErrDenied) }
		if disagreed && v.Voters().Decide(d.Failed(isDenial)) {
			err = markedError{error: err, mark: ErrRefused}
		}
		if err != nil {
			return nil, err
		}

		if len(page.GetGrants()) == 0 {
			return all, nil
		}
		for _, x := range page.GetGrants() {
			all = append(all, grantInfo(x))
		}
	}
}

// listGrants returns the query for the page of grants that follows a name.
func listGrants(after string) clusterview.Query[*pbftv1.ListGrantsResponse] {
	return func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListGrantsResponse, error) {
		return pbftv1.NewAccessServiceClient(g).ListGrants(ctx, &pbftv1.ListGrantsRequest{After: after})
	}
}

func grantInfo(x *pbftv1.Grant) GrantInfo {
	names := slices.Concat(x.GetRights(), x.GetNarrowRights())
	rights, _ := request.ParseRights(strings.Join(names, ",")) // An empty or invalid list gives no rights.
	return GrantInfo{
		Name:         x.GetName(),
		Key:          x.GetKey(),
		Rights:       rights,
		IDs:          x.GetClientIds(),
		Manager:      x.GetManager(),
		Organisation: x.GetOrganisation(),
	}
}

// planGrant implements Client.PlanGrantFor.
func (adm *admin) planGrant(ctx context.Context, g Grant, organisation string) (*Plan, error) {
	if adm.o.Signer == nil {
		return nil, errNoKey
	}

	useDefault := g.IDs == 0 && g.Rights != 0
	if useDefault {
		g.IDs = defaultIDs
	}
	if _, err := request.ParseGrant(g.AppendOp(nil)); err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}
	if err := rules.CheckNames(organisation); err != nil && organisation != "" && organisation != rules.Nobody {
		return nil, markedError{error: err, mark: ErrInvalid}
	}

	// The client knows whether several administrators must approve only once it has heard from the cluster.
	if err := adm.cluster.awaitLimits(ctx); err != nil {
		return nil, err
	}
	several := adm.ids.standing().several
	if several && useDefault && g.Rights&RightAdmin != 0 {
		g.IDs = holderIDs
	}

	return withView(ctx, adm.cluster, func(ctx context.Context, view *clusterview.View) (*Plan, error) {
		ctx, cancel := clusterview.WithTrips(ctx, lookupTimeout, clusterview.AskTrips, view.Dialer.Pool.RoundTrip)
		defer cancel()

		plan := &Plan{Grant: &g, Replica: -1, note: request.Note{Organisation: organisation}}
		wanted := GrantInfo{Name: g.Name, Key: crypto.FormatPublicKey(g.Key[:]), Rights: g.Rights, IDs: g.IDs}
		now, agreeing := lookUpGrant(ctx, view, wanted)
		wanted.Organisation = cmp.Or(organisation, now.Organisation)

		// The request is skipped only if a quorum reports the grant, because f+1 voters could be f liars and one that
		// has missed a revocation.
		alreadyGranted := g.Rights != 0 && now == wanted && view.Voters().Decide(agreeing)
		if several && alreadyGranted && isAdmin(view) {
			plan.Unneeded = true
			return plan, nil
		}

		plan.Changes = describeGrant(&g, now)
		plan.op = g.AppendOp(nil)

		// A name without a current organisation goes to the caller's by default, and the description must say so.
		owners := view.Found.Owners()
		if organisation == "" && now.Organisation != rules.Nobody && !owners.Has(now.Organisation) {
			wanted.Organisation = owners[publicKey(view.Dialer.Key)]
		}
		plan.Changes = append(plan.Changes, describeOwner(&g, wanted.Organisation, now)...)

		var open []Proposal
		if several && g.Rights != 0 && isAdmin(view) {
			open, _ = adm.proposals(ctx, false) // If this fails, the other approvers still see the proposed spaces.
		}
		plan.Changes = slices.Concat(plan.Changes, describeAccess(&g, spacesOf(ctx, view), grantsOf(ctx, view), open),
			nameWarnings(&g, wanted.Organisation, owners), adviseUpdate(compareGrants(now, &g)))
		if agreeing == 0 && g.Rights != 0 {
			plan.Changes = append(plan.Changes, fmt.Sprintf("warning: the rights %s and %d client ids %s",
				g.Rights, g.IDs, unknownGrant))
		}
		return plan, nil
	})
}

// isAdmin reports whether the view's last resolution lists the client's key under admins.
func isAdmin(v *clusterview.View) bool {
	latest, err := v.Found.Latest()
	return err == nil && slices.Contains(latest.Config.Admins, publicKey(v.Dialer.Key))
}

// lookUpGrant returns the current grant for wanted.Name, or zero if there is none, and the f+1 or more voters that
// report it. If that grant equals wanted, it waits until a quorum reports it. The set is empty if the grant could not
// be determined, for example because the key lacks RightRead.
func lookUpGrant(ctx context.Context, view *clusterview.View, wanted GrantInfo) (now GrantInfo, agreeing quorum.Set) {
	if view.Resolve(ctx, clusterview.AskTimeout) != nil {
		return now, 0
	}

	_, last := utf8.DecodeLastRuneInString(wanted.Name)
	query := listGrants(wanted.Name[:len(wanted.Name)-last]) // Start listing shortly before the name.
	ask := func(ctx context.Context, i int) (GrantInfo, error) {
		page, err := clusterview.AskOne(ctx, view, i, query)
		list := page.GetGrants()
		if k := slices.IndexFunc(list, func(x *pbftv1.Grant) bool { return x.GetName() == wanted.Name }); k >= 0 {
			return grantInfo(list[k]), nil
		}

		// A full page that ends before the name does not show that the name has no grant.
		if len(list) >= grantsPerPage && list[len(list)-1].GetName() < wanted.Name {
			err = errors.New("the name is not on the first page")
		}
		return GrantInfo{}, err
	}

	var tally quorum.Tally[GrantInfo]
	for a := range quorum.Poll(ctx, view.Voters(), ask) {
		if a.Err != nil {
			continue
		}
		if same := tally.Add(a.Replica, a.Value); view.Voters().Vouch(same) {
			now = a.Value
			agreeing = same
			wanted.Organisation = a.Value.Organisation
		}
		if agreeing != 0 && (now != wanted || view.Voters().Decide(agreeing)) {
			break
		}
	}
	return now, agreeing
}
