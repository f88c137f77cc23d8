//go:build linux && !quick

package liar_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

const (
	// serviceShare is how many client ids the processes of a service may use, which is half of their grant.
	serviceShare = 3
	// calmRounds is how long processes must keep their ids to count as settled. A liar that could move them at all
	// would do so sooner.
	calmRounds = 6
	// mostRounds turns endless moving into a failure.
	mostRounds = 100
)

func TestALiarCanNeitherUnsettleNorInflateAServiceOfThePythonLibrary(t *testing.T) {
	tryService(t, "loader-python")
}

func TestALiarCanNeitherUnsettleNorInflateAServiceOfTheTypeScriptLibrary(t *testing.T) {
	tryService(t, "loader-typescript")
}

// A service is a trial in which several processes of a library write under one name.
type service struct {
	*trial
	processes []*loader
}

func tryService(t *testing.T, name string) {
	needLoaders(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		if plan := liar.PlanOf(seed); plan[liar.Repeat] == 1 || plan[liar.Flood] == 1 {
			t.Skipf("the libraries have no streams for the plan %v", plan)
		}
		t.Parallel()

		s := &service{trial: newTrial(t, seed, "register", libraryDistance)}
		s.patience = 2 * time.Minute
		s.liar.Allow(residentBound / 4)
		s.limitIDs(2 * serviceShare)

		s.round.Store("with an id for each process")
		s.grow(filepath.Join(*loaders, name), serviceShare)
		s.settle()

		s.round.Store("with too many processes")
		s.grow(filepath.Join(*loaders, name), serviceShare+2)
		for range calmRounds {
			s.write()
		}
		s.checkShare()
		s.conclude()
	})
}

func (s *service) limitIDs(ids uint32) {
	s.administer(func(ctx context.Context, admin *pbftclient.Client) {
		_, err := admin.Grant(ctx, pbftclient.Grant{
			Name: user, Key: [ed25519.PublicKeySize]byte(keys.Public(s.userKey)), IDs: ids,
			Rights: pbftclient.RightSubmit | pbftclient.RightRead,
		})
		s.check(err)
	})
}

// grow starts processes until there are the given number.
func (s *service) grow(path string, count int) {
	for len(s.processes) < count {
		p := s.launchLibrary(path, s.config, user).(*libraryProgram)
		s.t.Cleanup(p.close)
		s.processes = append(s.processes, p.loader)
	}
}

// settle has the processes write until each has kept an id to itself for some rounds.
func (s *service) settle() {
	var last []string
	for round, calm := 0, 0; calm < calmRounds && s.ctx.Err() == nil; round++ {
		used := s.write()
		distinct := slices.Compact(slices.Sorted(slices.Values(used)))
		if calm++; len(distinct) < len(used) || len(used) != len(s.processes) || !slices.Equal(used, last) {
			calm = 0
		}
		last = used

		if round == mostRounds {
			s.fail("the processes", fmt.Errorf("MOVING: after %d rounds, they use the ids %q", round, used))
		}
	}
}

// write has all processes make several writes at once. It lists the ids that each has used, process by process.
func (s *service) write() (used []string) {
	owners := map[string]int{}
	var writing sync.WaitGroup
	for i, p := range s.processes {
		for range groupSize {
			op := s.newOp()
			owners[op] = i
			writing.Go(func() { s.submit(p, op) })
		}
	}
	writing.Wait()

	for i := range s.processes {
		ids := map[string]bool{}
		for _, f := range s.truth.facts() {
			if owner, ok := owners[f.op]; ok && owner == i {
				ids[f.client] = true
			}
		}
		used = append(used, slices.Sorted(maps.Keys(ids))...)
	}
	return used
}

func (s *service) submit(p *loader, op string) {
	s.step("a write", func(ctx context.Context) error {
		r, err := p.do(ctx, operation{Connection: 1, Service: true, Op: op}, nil)
		if err != nil {
			return err
		}
		return s.truth.checkWrite(op, r.Batch, r.Result)
	})
}

func (s *service) checkShare() {
	s.administer(func(ctx context.Context, admin *pbftclient.Client) {
		ids, err := admin.IDs(ctx, user)
		s.check(err)
		if len(ids) > serviceShare {
			s.fail("the name", fmt.Errorf("GREEDY: it has the ids %q, but its share is %d", ids, serviceShare))
		}
	})
}
