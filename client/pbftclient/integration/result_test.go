//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// wantRefusal fails the test unless a call has returned a result with the given beginning, together with its error.
func wantRefusal(t *testing.T, call, beginning string, r pbftclient.Result, err error) {
	t.Helper()
	refused, ok := errors.AsType[*pbftclient.ApplicationError](err)
	switch {
	case !ok:
		t.Errorf("%s: a refusal looks like a success: got %q, %v", call, r.Value, err)
	case !strings.HasPrefix(string(r.Value), beginning) || refused.Result != string(r.Value):
		t.Errorf("%s: got the result %q and an error with %q, want %s in both", call, r.Value, refused.Result, beginning)
	case refused.Repeated != r.Repeated:
		t.Errorf("%s: Repeated is %t in the result, but not in the error", call, r.Repeated)
	}
}

// inCallback returns the outcome of Session.Start.
func inCallback(ctx context.Context, s *pbftclient.Session, op []byte) (r pbftclient.Result, err error) {
	done := make(chan struct{})
	start(ctx, s, op, func(got pbftclient.Result, failure error) {
		r, err = got, failure
		close(done)
	})
	<-done
	return r, err
}

func TestEveryCallReturnsARefusalTogetherWithAnError(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		ctx, admin := deadline(t), startCounters(t).AdminClient()
		s, err := admin.Session("admin/job")
		check(t, err)

		for op, result := range map[string]string{"put k": "ERROR put needs a value", "cas k a b": "NOT_FOUND"} {
			for name, call := range map[string]func(context.Context, []byte) (pbftclient.Result, error){
				"Submit": s.Submit, "SubmitAsAdmin": admin.SubmitAsAdmin,
				"SubmitShared": func(ctx context.Context, op []byte) (pbftclient.Result, error) { return submitShared(ctx, s, op) },
				"Start":        func(ctx context.Context, op []byte) (pbftclient.Result, error) { return inCallback(ctx, s, op) },
			} {
				r, err := call(ctx, []byte(op))
				wantRefusal(t, name, result, r, err)
			}

			for range 2 {
				r, err := s.SubmitOnce(ctx, op, []byte(op))
				wantRefusal(t, "SubmitOnce", result, r, err)
			}

			id, err := s.Prepare(ctx)
			check(t, err)
			r, err := s.Send(ctx, id, []byte(op))
			wantRefusal(t, "Send", result, r, err)
			r, err = s.SubmitNumber(ctx, id.Number+1, []byte(op))
			wantRefusal(t, "SubmitNumber", result, r, err)

			r, receipt, err := s.SubmitProved(ctx, []byte(op))
			wantRefusal(t, "SubmitProved", result, r, err)
			if string(receipt.GetResult()) != string(r.Value) {
				t.Errorf("the receipt of the refusal is %v", receipt)
			}
		}

		unmet, mismatch := []byte(`{"op":"atomic","conditions":[{"key":"k","exists":true}]}`), `{"status":"MISMATCH"`
		r, err := s.Read(ctx, unmet)
		wantRefusal(t, "Read", mismatch, r, err)
		if err == nil || !strings.Contains(err.Error(), `condition 0, on the key "k"`) {
			t.Errorf("got %v, want an error that names the condition", err)
		}
		r, _, err = s.TryRead(ctx, unmet)
		wantRefusal(t, "TryRead", mismatch, r, err)
		snapshot, err := s.ReadLatest(ctx, unmet)
		wantRefusal(t, "ReadLatest", mismatch, pbftclient.Result{Value: snapshot.Value}, err)
		snapshot, err = s.ReadAt(ctx, snapshot.N, unmet)
		wantRefusal(t, "ReadAt", mismatch, pbftclient.Result{Value: snapshot.Value}, err)

		r, proof, err := s.ReadProved(ctx, unmet)
		wantRefusal(t, "ReadProved", mismatch, r, err)
		if proof == nil {
			t.Error("the refused read has no proof")
		}

		r, err = admin.Withdraw(ctx, pbftclient.ProposalID{})
		wantRefusal(t, "Withdraw", "ERROR", r, err)
		r, err = admin.Reconfigure(ctx, pbftclient.Change{Settings: []byte("none")})
		wantRefusal(t, "Reconfigure", "ERROR", r, err)
	})
}

// The clients have only addresses, so they must ask the replicas for the application.
func TestAValueOrAMissingKeyIsNoRefusal(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		ctx := deadline(t)
		addrs := pbftclient.FromConfig(replicatest.Start(t, 4, "state_machine: kv").Config).Replicas
		submit := func(op string, unchecked bool) (pbftclient.Result, error) {
			client, err := pbftclient.New(pbftclient.Options{Replicas: addrs, Unchecked: unchecked})
			check(t, err)
			defer client.Close()

			s, err := client.Session(client.ID())
			check(t, err)
			return inCallback(ctx, s, []byte(op))
		}

		for _, step := range []struct{ op, want string }{
			{"put k ERROR no", "OK"}, {"get k", "ERROR no"}, {"get other", "NOT_FOUND"}, {"delete other", "NOT_FOUND"},
		} {
			if r, err := submit(step.op, false); err != nil || string(r.Value) != step.want {
				t.Errorf("%s: got %q, %v; want %q", step.op, r.Value, err, step.want)
			}
		}

		r, err := submit("cas k a b", false)
		wantRefusal(t, "Go", "MISMATCH", r, err)
		if r, err := submit("cas k a b", true); err != nil || string(r.Value) != "MISMATCH ERROR no" {
			t.Errorf("without the check, got %q, %v; want only the result", r.Value, err)
		}
	})
}

func TestAProgramsGetCanBeRefused(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "rules_version: 8\nstate_machine: program")
		r, err := c.AdminClient().Submit(deadline(t), []byte("get k")) // No program has been deployed.
		wantRefusal(t, "Submit", "ERROR", r, err)
	})
}
