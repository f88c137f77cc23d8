//go:build !quick

package etcdproxy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestClaimIsRefusedIfTheKeyMayNotUseTheID(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		for _, c := range []struct {
			rights pbftclient.Rights
			prefix string
		}{
			{pbftclient.RightAdmin, "web/"},
			{pbftclient.RightSubmit, "shop/"},
			{pbftclient.RightSubmit | pbftclient.RightRead, "shop/"},
			{pbftclient.RightSubmit | pbftclient.RightRead, "web"},
		} {
			l.grant(c.rights, 3)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, _, err := l.client().Claim(ctx, c.prefix)
			cancel()
			if !errors.As(err, new(*pbftclient.RefusedError)) || !strings.Contains(err.Error(), c.prefix+"0") {
				t.Errorf("%+v: got %v, want a refusal that names the id", c, err)
			}
		}
	})
}

func TestProgramsThatStartTogetherClaimDifferentIDsAndReleaseThemAtOnce(t *testing.T) {
	const programs = 5
	withKeys(t, programs, func(t *testing.T, l *lab) {
		testport.Spread(t, l.Config.Nodes, 40*time.Millisecond)
		var together sync.WaitGroup
		var releases sync.Map // releases maps each claimed id to the function that releases it.
		for range programs {
			client := l.client()
			together.Go(func() {
				s, release, err := client.Claim(t.Context(), "web/")
				if err != nil {
					t.Error(err)
				} else if _, twice := releases.LoadOrStore(s.ID(), release); twice {
					t.Errorf("%s was claimed twice", s.ID())
				}
			})
		}
		together.Wait()
		for i := range programs {
			if _, ok := releases.Load(fmt.Sprint("web/", i)); !ok {
				t.Fatalf("nobody has claimed web/%d", i)
			}
		}
		release, _ := releases.Load("web/1")
		release.(func())()
		s, _, err := l.client().Claim(t.Context(), "web/")
		if must(s, err)(t).ID() != "web/1" {
			t.Errorf("the next program got %s, want the id that was released", s.ID())
		}
	})
}
