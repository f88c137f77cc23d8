package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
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

	// Own is set if that organisation grants and revokes the name without a vote, as north does erp@north. Barred is set
	// if a vote has revoked such a name, so that it takes another vote to grant it again.
	Own, Barred bool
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
	if err := escape.CheckPath(file); err != nil {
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
		Own:          x.GetOwn(),
		Barred:       x.GetBarred(),
	}
}
