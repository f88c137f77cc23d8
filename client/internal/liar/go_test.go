//go:build !quick

package liar_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// goDistance is how much further away the correct replicas are than the liar.
const goDistance = 10 * time.Millisecond

// The trials run on the simulated clock, one at a time, because they measure the heap of the whole process.
func TestALiarCanNeitherDeceiveStopNorExhaustTheGoClient(t *testing.T) {
	longtest.Slow(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		testport.Simulate(t, func(t *testing.T) {
			x := newTrial(t, seed, applicationOf(seed), goDistance)
			x.patience = time.Minute
			x.usesEach = 8
			x.allowance = 2 * heapBound

			random := x.random("client")
			x.lag(time.Duration(random.IntN(5)) * 20 * time.Millisecond)
			oneStream := seed%2 == 0 && random.IntN(3) == 0 // With one stream, a liar has too few chances for one tactic.
			x.launch = func(file *config.Config, id string) program { return x.launchGo(file, id, oneStream) }

			defer x.watchHeap()()
			x.run(func(p program) { p.(*goProgram).compareReports() })
		})
	})
}

// A goProgram uses every kind of call that the Go client has for applications.
type goProgram struct {
	x         *trial
	c         *pbftclient.Client
	oneStream bool
}

func (x *trial) launchGo(file *config.Config, id string, oneStream bool) program {
	o := pbftclient.FromConfig(file)
	o.Key = x.userKey
	o.ClientID = id
	o.Streams = pbftclient.AllStreams
	if oneStream {
		o.Streams = pbftclient.OneStream
	}
	return &goProgram{x: x, c: must(pbftclient.New(o)), oneStream: oneStream}
}

func (p *goProgram) close() {
	for _, d := range p.c.Dissent() {
		if d.Replica != p.x.liarIndex {
			p.x.t.Error(falsehood("the client accuses a correct replica: %+v", d))
		}
	}
	p.c.Close()
}

func (p *goProgram) use(ctx context.Context, caller int, random *rand.Rand) error {
	s, err := p.c.Session(fmt.Sprint(p.c.ID(), "-", caller))
	if err != nil {
		return err
	}

	w := written{Session: s, truth: p.x.truth, op: p.x.newOp()}
	write := goWrites[random.IntN(len(goWrites))]
	look := goLooks[random.IntN(len(goLooks))]
	if p.oneStream { // The other calls would keep all streams open, and so would constant lies.
		time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
		write, look = goWrites[0], goLooks[0]
	}

	if w.Result, err = write.do(ctx, w); err == nil {
		err = w.check(w.Result, nil)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", write.name, err)
	}
	if err := look.do(ctx, w); err != nil {
		return fmt.Errorf("%s after %s: %w", look.name, write.name, err)
	}
	return nil
}

// written is a write of a session.
type written struct {
	*pbftclient.Session
	pbftclient.Result
	truth *register
	op    string
}

func (w written) check(r pbftclient.Result, err error) error {
	if err != nil {
		return err
	}
	return w.truth.checkWrite(w.op, r.N, string(r.Value))
}

func (w written) checkReceipt(r *pbftv1.Receipt, err error) error {
	if err == nil && (string(r.GetOp()) != w.op || len(r.GetSignatures()) < 2) {
		return falsehood("the receipt for %q is for %.80q, and has %d signatures", w.op, r.GetOp(), len(r.GetSignatures()))
	}
	return w.check(pbftclient.Result{N: r.GetN(), Value: r.GetResult()}, err)
}

var goWrites = []struct {
	name string
	do   func(context.Context, written) (pbftclient.Result, error)
}{
	{"Submit", func(ctx context.Context, w written) (pbftclient.Result, error) {
		return w.Submit(ctx, []byte(w.op))
	}},
	{"SubmitShared", func(ctx context.Context, w written) (pbftclient.Result, error) {
		r, err := private.Of(w.Session).SubmitShared(ctx, []byte(w.op))
		return pbftclient.Result(r), err
	}},
	{"SubmitOnce, twice", func(ctx context.Context, w written) (pbftclient.Result, error) {
		if err := w.check(w.SubmitOnce(ctx, w.op, []byte(w.op))); err != nil {
			return pbftclient.Result{}, err
		}
		return w.SubmitOnce(ctx, w.op, []byte(w.op))
	}},
	{"Send, twice", func(ctx context.Context, w written) (pbftclient.Result, error) {
		id, err := w.Prepare(ctx)
		if err == nil {
			err = w.check(w.Send(ctx, id, []byte(w.op)))
		}
		if err != nil {
			return pbftclient.Result{}, err
		}
		return w.Send(ctx, id, []byte(w.op))
	}},
	{"SubmitProved", func(ctx context.Context, w written) (pbftclient.Result, error) {
		r, receipt, err := w.SubmitProved(ctx, []byte(w.op))
		return r, w.checkReceipt(receipt, err)
	}},
}

var goLooks = []struct {
	name string
	do   func(context.Context, written) error
}{
	{"Read", func(ctx context.Context, w written) error {
		return w.truth.checkRead(func() (string, error) {
			r, err := w.Read(ctx, []byte(countOp))
			return string(r.Value), err
		})
	}},
	{"ReadLatest", func(ctx context.Context, w written) error {
		return w.truth.checkRead(func() (string, error) {
			s, err := w.ReadLatest(ctx, []byte(countOp))
			if err != nil {
				return "", err
			}
			return string(s.Value), w.truth.checkSnapshot(s.N, string(s.Value))
		})
	}},
	{"ReadAt", func(ctx context.Context, w written) error {
		s, err := w.ReadAt(ctx, w.N, []byte(countOp))
		if err != nil {
			return err
		}
		return errors.Join(w.truth.checkSnapshot(w.N, string(s.Value)), w.truth.checkSnapshot(s.N, string(s.Value)))
	}},
	{"ReadProved", func(ctx context.Context, w written) error {
		return w.truth.checkRead(func() (string, error) {
			r, _, err := w.ReadProved(ctx, []byte(countOp))
			return string(r.Value), err
		})
	}},
	{"Outcome", func(ctx context.Context, w written) error {
		o, err := w.Outcome(ctx, w.Number)
		return w.check(pbftclient.Result{N: o.N, Value: o.Value}, err)
	}},
	{"Outcome of an unused number", func(ctx context.Context, w written) error {
		o, err := w.Outcome(ctx, 1<<52) // Numbers come from the clock, so no id gets this far.
		if err == nil && (o.Status != "NOT_EXECUTED" || o.Lost) {
			return falsehood("it is %+v", o)
		}
		return err
	}},
	{"Receipt", func(ctx context.Context, w written) error { return w.checkReceipt(w.Receipt(ctx, w.Number)) }},
}

func (p *goProgram) read(ctx context.Context) error {
	return p.x.truth.checkRead(func() (string, error) {
		r, err := p.c.Read(ctx, []byte(countOp))
		return string(r.Value), err
	})
}

func (p *goProgram) feeds() []string {
	if p.oneStream {
		return nil
	}
	return []string{"log", "topic", "mirror"}
}

func (p *goProgram) follow(ctx context.Context, feed string, see func(item) error) error {
	switch feed {
	case "log":
		return pass(p.c.ResumeLog(ctx, ""), see, func(e pbftclient.Entry) item {
			return item{
				Type: "entry", Position: e.Position.String(), Client: e.Client, Op: string(e.Op), Result: string(e.Result),
			}
		})
	case "topic":
		return pass(p.c.ResumeTopic(ctx, copied, ""), see, func(e pbftclient.Event) item {
			return item{Type: "event", Key: e.Topic, Value: string(e.Data)}
		})
	}

	types := map[pbftclient.MirrorKind]string{
		pbftclient.MirrorReset: "reset", pbftclient.MirrorPut: "put", pbftclient.MirrorSynced: "synced",
	}
	return pass(p.c.Mirror(ctx, copied, ""), see, func(m pbftclient.MirrorItem) item {
		return item{Type: types[m.Kind], Key: string(m.Key), Value: string(m.Value), Batch: m.Batch, Reason: m.Reason}
	})
}

func pass[T any](feed iter.Seq2[T, error], see func(item) error, convert func(T) item) error {
	for next, err := range feed {
		if err == nil {
			err = see(convert(next))
		}
		if err != nil {
			return err
		}
	}
	return errors.New("it has ended without an error")
}

func collect[T any](items iter.Seq2[T, error]) (all []T, _ error) {
	for next, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, next)
	}
	return all, nil
}

// goReports holds the calls that describe the cluster as a whole.
var goReports = []struct {
	name string
	ask  func(context.Context, *pbftclient.Client) (any, error)
}{
	{"Grants", func(ctx context.Context, c *pbftclient.Client) (any, error) { return c.Grants(ctx) }},
	{"Spaces", func(ctx context.Context, c *pbftclient.Client) (any, error) { return c.Spaces(ctx) }},
	{"Proposals", func(ctx context.Context, c *pbftclient.Client) (any, error) { return c.Proposals(ctx, true) }},
	{"IDs", func(ctx context.Context, c *pbftclient.Client) (any, error) { return c.IDs(ctx, user) }},
	{"History", func(ctx context.Context, c *pbftclient.Client) (any, error) { return collect(c.History(ctx, 1)) }},
	{"Audit", func(ctx context.Context, c *pbftclient.Client) (any, error) { return collect(c.Audit(ctx, 0)) }},
	{"Membership", func(ctx context.Context, c *pbftclient.Client) (any, error) {
		m, err := c.Membership(ctx)
		if err != nil {
			return nil, err
		}
		return []any{m.Epoch, m.Voters, m.Config.Nodes}, nil
	}},
}

// compareReports compares what the client reports with what one reports that hears no lies, and takes a backup.
func (p *goProgram) compareReports() {
	x := p.x
	x.awaitCalm()
	x.administer(func(ctx context.Context, honest *pbftclient.Client) {
		for _, report := range goReports {
			want, err := report.ask(ctx, honest)
			x.check(err)

			x.step(report.name, func(ctx context.Context) error {
				got, err := report.ask(ctx, p.c)
				if err == nil && !reflect.DeepEqual(got, want) {
					return falsehood("got %+v, want %+v", got, want)
				}
				return err
			})
		}
	})

	x.step("the backup", func(ctx context.Context) error {
		var file bytes.Buffer
		info, err := pbftbackup.Write(ctx, p.c, x.config, &file, pbftbackup.Options{})
		if err != nil {
			return err
		}
		if got, want := x.truth.countAt(info.N), len(x.truth.facts()); got != want {
			return falsehood("it has %d of the %d writes, and the warnings %q", got, want, info.Warnings)
		}

		_, err = pbftbackup.Verify(&file, x.config, pbftbackup.Options{})
		return err
	})
}
