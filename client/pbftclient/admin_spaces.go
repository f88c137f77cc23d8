package pbftclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Space is a key prefix with a list of writers and a quota (docs/spaces.md).
type Space struct {
	Prefix  string   `json:"prefix"`
	Writers []string `json:"writers"`     // Writers may change the keys: granted names, or endings such as "@north".
	Quota   int      `json:"quota_bytes"` // Quota limits the size of the entries, in bytes.
	Compact bool     `json:"compact"`     // Compact lets the writers compact etcd's history and raise its revision.
}

// A SpaceInfo is a space together with the number of bytes that count towards its quota.
type SpaceInfo struct {
	Space
	Used int `json:"used_bytes"`
}

func (adm *admin) spaces(ctx context.Context) ([]SpaceInfo, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) ([]SpaceInfo, error) {
		if err := v.Confirm(ctx); err != nil {
			return nil, cmp.Or(needQuorum(v), err)
		}
		list, err := askSpaces(ctx, v, "")
		return list.spaces, err
	})
}

// A spaceList is what the replicas report about the spaces.
type spaceList struct {
	spaces  []SpaceInfo
	outside int // outside is the number of keys outside a planned first space, or -1 if they were not counted.

	// These are the bytes that each space and the state would use once the rules charge the index of timers. They are 0
	// where that would add nothing.
	raised      []int
	raisedState int
}

// askSpaces returns the spaces on which a quorum agrees. The numbers differ between correct replicas while clients
// write. Taking the highest that f+1 members of the quorum have reached gives one that lies between those of two
// correct replicas.
func askSpaces(ctx context.Context, view *clusterview.View, firstPrefix string) (spaceList, error) {
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListSpacesResponse, error) {
		const limit = 2 << 20 // The longest list takes about half of this.
		in := &pbftv1.ListSpacesRequest{FirstPrefix: firstPrefix}
		return pbftv1.NewClusterServiceClient(g).ListSpaces(ctx, in, grpc.MaxCallRecvMsgSize(limit))
	}

	for round := 1; ; round++ {
		var tally quorum.Tally[string]
		replies := newListing()
		answers := make(map[int]*pbftv1.ListSpacesResponse)
		for a := range clusterview.Poll(ctx, view, ask) {
			if a.Err != nil {
				if err := replies.fail(view.Voters(), a.Replica, a.Err); err != nil {
					return spaceList{}, err
				}
				continue
			}
			answers[a.Replica] = a.Value

			// The usage is left out of the comparison, and filled in once a quorum agrees on the rest.
			all := make([]SpaceInfo, min(len(a.Value.GetSpaces()), rules.MaxSpaces))
			for k, s := range a.Value.GetSpaces()[:len(all)] {
				all[k].Space = Space{
					Prefix:  s.GetPrefix(),
					Writers: s.GetWriters(),
					Quota:   int(s.GetQuotaBytes()),
					Compact: s.GetCompact(),
				}
			}
			same := tally.Add(a.Replica, fmt.Sprintf("%#v", all))
			if !view.Voters().Decide(same) {
				continue
			}

			reached := func(number func(*pbftv1.ListSpacesResponse) uint64) int {
				n, _ := view.Voters().Reached(func(i int) (uint64, bool) {
					if !same.Has(i) {
						return 0, false
					}
					return number(answers[i]), true
				})
				return int(n)
			}
			list := spaceList{spaces: all, outside: -1, raised: make([]int, len(all))}
			list.raisedState = reached((*pbftv1.ListSpacesResponse).GetRaisedStateBytes)
			for k := range all {
				all[k].Used = reached(func(x *pbftv1.ListSpacesResponse) uint64 { return x.GetSpaces()[k].GetUsedBytes() })
				list.raised[k] = reached(func(x *pbftv1.ListSpacesResponse) uint64 { return raisedBytes(x.GetSpaces()[k]) })
			}

			counted := view.Voters().Where(func(i int) bool { return answers[i].GetCounted() })
			if same&^counted == 0 {
				list.outside = reached((*pbftv1.ListSpacesResponse).GetKeysOutside)
			}
			return list, nil
		}

		if round == rehearsalRounds || sleep(ctx, changePause) != nil {
			disagreement := &quorum.Disagreement{Needed: view.Voters().Quorum(), Failures: replies.failures}
			return spaceList{}, cmp.Or[error](ctx.Err(), disagreement)
		}
	}
}

func (adm *admin) planSpace(ctx context.Context, s Space) (*Plan, error) {
	op := (*request.Space)(&s).AppendOp(nil)
	canonical, err := request.ParseSpace(op)
	if err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}

	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (*Plan, error) {
		return patiently(ctx, func() (*Plan, error) {
			m, err := confirmedMembers(ctx, v)
			if err != nil {
				return nil, err
			}
			if m.Config.RulesVersion < rules.SpacesSince {
				return nil, &RejectedError{rules.NoSpacesYet.With(m.Config.RulesVersion)}
			}

			if err := m.checkEndings(ctx, canonical); err != nil {
				return nil, err
			}

			a := &agenda{members: m}
			changes := a.describeSpace(ctx, (*Space)(canonical), true)
			return &Plan{Replica: -1, op: op, Changes: adviseUpdate(changes)}, nil
		})
	})
}

func (s *Space) describe() string {
	text := fmt.Sprintf("the writers %+q and a quota of %d bytes", s.Writers, s.Quota)
	if s.Compact {
		text += ", with the right to compact everybody's history and to raise the revision"
	}
	return text
}

// describeSpace describes the setting or removal of a space. If that has yet to happen, it adds the consequences.
func (a *agenda) describeSpace(ctx context.Context, space *Space, pending bool) []string {
	lines := []string{"give the space " + quoteName(space.Prefix) + " " + space.describe()}
	removes := len(space.Writers) == 0
	if removes {
		lines[0] = "remove the space " + quoteName(space.Prefix) + ", but keep its keys"
	}
	if !removes && strings.Contains(space.Prefix, "*") {
		lines = append(lines, `cover only keys that have a literal "*" there, because a prefix has no wildcards`)
	}
	if !pending {
		return lines
	}

	list, err := askSpaces(ctx, a.view, space.Prefix)
	now, outside := list.spaces, list.outside
	grants, grantsErr := askGrants(ctx, a.view)
	switch i := slices.IndexFunc(now, func(x SpaceInfo) bool { return x.Prefix == space.Prefix }); {
	case err != nil || grantsErr != nil:
		return append(lines, "perhaps change who may write other keys: the replicas have not confirmed the current spaces")
	case removes && i >= 0 && len(now) == 1:
		lines = append(lines, "let every client with the submit right change every key, because no space is left")
	case removes:
		lines = append(lines, "make those keys read-only, or open all keys to all clients if no other space is left by then")
	case i >= 0:
		lines = append(lines, fmt.Sprintf("replace %s; %d bytes are in use", now[i].describe(), now[i].Used))
		lines = append(lines, compareSpaces(&now[i].Space, space)...)
	case outside == 1:
		lines = append(lines, "make the one key outside this first space read-only")
	case outside >= 0:
		lines = append(lines, fmt.Sprintf("make the %d keys outside this first space read-only", outside))
	case len(now) == 0 && space.Prefix != "":
		lines = append(lines, "make all keys outside this first space read-only")
	}

	listed := space.under(a.Config.RulesVersion)
	for _, ending := range listed.Endings {
		lines = append(lines, fmt.Sprintf("admit every client whose name ends in @%s, which its organisation grants "+
			"without a vote", ending))
	}
	for _, name := range listed.Writers {
		i := slices.IndexFunc(grants, func(g GrantInfo) bool { return g.Name == name })
		if i >= 0 && grants[i].Rights&RightSubmit == 0 {
			lines = append(lines, "list "+quoteName(name)+", which cannot write until it is granted the submit right")
		}
		if i < 0 {
			lines = append(lines, "reserve the name "+quoteName(name)+", which has no grant yet, for the administrators")
		} else if manager := grants[i].Manager; manager != "" {
			lines = append(lines, "trust "+quoteName(manager)+", which has chosen the key of "+quoteName(name))
		}
	}

	if app := a.Config.StateMachine; app != "kv" && app != "etcd" && !removes {
		lines = append(lines, "protect nothing unless the application "+quoteName(app)+" enforces spaces")
	}
	return lines
}
