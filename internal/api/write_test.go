package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// withKeyHeader returns the context of an HTTP call with an idempotency key, and the headers of its response.
func withKeyHeader(t *testing.T, key string) (context.Context, http.Header) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set(keyHeader, key)
	return withKeyHeaders(t.Context(), w, r), w.Header()
}

func TestAKeyIsConfirmedEvenIfTheResultOrTheProofIsMissing(t *testing.T) {
	p := start(t, Options{})
	w := &Write{SubmitRequest: new(pbftv1.SubmitRequest), Key: "k"}
	e := &Execution{Result: request.Result{Status: request.StatusOK, Tombstone: true}, Repeated: true}

	for _, failure := range []error{nil, NoProof(e, ErrStopping)} {
		ctx, ofOrder := withKeyHeader(t, "k")
		_, errOrder := p.AnswerOrder(ctx, new(pbftv1.OrderRequest), w, e, failure)
		ctx, ofSubmit := withKeyHeader(t, "k")
		_, errSubmit := p.AnswerSubmit(ctx, w, e, failure)
		if errOrder == nil || errSubmit == nil {
			t.Errorf("got %v and %v, want errors", errOrder, errSubmit)
		}

		for _, h := range []http.Header{ofOrder, ofSubmit} {
			if h.Get(keyHeader) != "k" || h.Get(replayedHeader) != "true" {
				t.Errorf("after %v, the headers are %v", failure, h)
			}
		}
	}
}

func TestOnlyASignatureThatCountsMustCoverTheKey(t *testing.T) {
	in := &pbftv1.SubmitRequest{Client: "c", Signature: []byte("s"), Prove: new(true)}
	ctx, _ := withKeyHeader(t, "k")
	for what, c := range map[string]struct {
		o       Options
		version uint64
		want    string
	}{
		"a proxy":                    {Options{}, rules.Latest, "not covered"},
		"a replica":                  {Options{Gate: fakeGate{}, Signed: true}, rules.Latest, "not covered"},
		"clients without keys":       {Options{Gate: fakeGate{}}, rules.Latest, "<nil>"},
		"a replica with older rules": {Options{Gate: fakeGate{}, Signed: true}, 0, rules.ErrNoKeys.Error()},
	} {
		p := start(t, c.o, func(cfg *config.Config) { cfg.RulesVersion = c.version })
		if _, err := p.ParseSubmit(ctx, in); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %s", what, err, c.want)
		}
	}
}

func TestOnlyAClientThatVerifiesIsLeftToJudgeARefusal(t *testing.T) {
	for what, c := range map[string]struct {
		in      *pbftv1.SubmitRequest
		keys    bool
		succeed bool
	}{
		"a library with a key":    {&pbftv1.SubmitRequest{Client: "c", Signature: []byte("s"), Prove: new(true)}, true, true},
		"a library without a key": {&pbftv1.SubmitRequest{Client: "c", Prove: new(true)}, false, true},
		"a caller of a proxy":     {&pbftv1.SubmitRequest{Client: "c", Prove: new(true)}, true, false},
		"an unnamed caller":       {&pbftv1.SubmitRequest{Prove: new(true)}, false, false},
		"a call without a proof":  {&pbftv1.SubmitRequest{Client: "c", Signature: []byte("s")}, true, false},
	} {
		p := start(t, Options{}, func(cfg *config.Config) {
			if c.keys {
				cfg.ClientAuth = config.Signature
			}
		})
		for _, result := range []request.Result{{Value: []byte("ERROR no")}, {Tombstone: true}} {
			w := &Write{SubmitRequest: c.in, Unnamed: c.in.GetClient() == ""}
			if _, err := p.AnswerSubmit(t.Context(), w, &Execution{Result: result}, nil); (err == nil) != c.succeed {
				t.Errorf("%s got %v for the result %q", what, err, result.Value)
			}
		}
	}
}

func TestAProvedWriteTakesAMissingResultFromItsReceipt(t *testing.T) {
	w := &Write{SubmitRequest: new(pbftv1.SubmitRequest)}
	p := start(t, Options{})
	dropped := func() *Execution {
		return &Execution{Result: request.Result{Tombstone: true}, Receipt: &pbftv1.Receipt{Result: []byte("r")}}
	}

	ordered, err := p.AnswerOrder(t.Context(), new(pbftv1.OrderRequest), w, dropped(), nil)
	if ordered.GetResult() != "r" || ordered.GetReceipt() == nil {
		t.Errorf("Order gave %v and %v, want the result and the receipt", ordered, err)
	}
	submitted, err := p.AnswerSubmit(t.Context(), w, dropped(), nil)
	if string(submitted.GetResult()) != "r" || submitted.GetReceipt() == nil {
		t.Errorf("Submit gave %v and %v, want the result and the receipt", submitted, err)
	}
}
