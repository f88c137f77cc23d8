//go:build linux && !quick

package liar_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/config"
)

var loaders = flag.String("loaders", "", "the directory with the programs loader-python, loader-typescript and pbft")

func needLoaders(t *testing.T) {
	if *loaders == "" {
		t.Skip("this test needs -loaders; run: bash .ci/run liar")
	}
}

const (
	// residentBound limits how much a library's process may grow. It may hold 128 MiB of one replica's responses. The
	// rest is room for decoding a response, which takes several times its size, and for garbage.
	residentBound = 768 << 20

	// freezeBound limits the CPU time for which a library may leave a call unanswered that needs no replica. Its unit is
	// the CPU time that the same process has needed to start, so it depends on neither the machine's speed nor its load.
	freezeBound = 10

	// libraryDistance is how much further away the correct replicas are than the liar. The libraries must notice it.
	libraryDistance = 30 * time.Millisecond
)

func TestALiarCanNeitherDeceiveStopNorExhaustThePythonLibrary(t *testing.T) {
	tryLibrary(t, "loader-python")
}

func TestALiarCanNeitherDeceiveStopNorExhaustTheTypeScriptLibrary(t *testing.T) {
	tryLibrary(t, "loader-typescript")
}

// tryLibrary runs the trials of a library. They run on the real clock and mostly wait, so several run at once.
func tryLibrary(t *testing.T, name string, settings ...setting) {
	needLoaders(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		if plan := liar.PlanOf(seed); plan[liar.Repeat] == 1 || plan[liar.Flood] == 1 {
			t.Skipf("the libraries have no streams for the plan %v", plan)
		}
		t.Parallel()

		x := newTrial(t, seed, applicationOf(seed), libraryDistance, settings...)
		x.patience = 2 * time.Minute
		x.usesEach = 3
		x.allowance = residentBound / 4
		x.launch = func(file *config.Config, id string) program {
			return x.launchLibrary(filepath.Join(*loaders, name), file, id)
		}
		x.run(func(program) {})
	})
}

// A libraryProgram runs the library for Python or TypeScript.
type libraryProgram struct {
	*loader
	x            *trial
	stopWatching func()
}

// libraryFile returns what a library needs of a configuration.
func libraryFile(file *config.Config) []byte {
	text := fmt.Sprintf("cluster_id: %x\nepoch: %d\nrules_version: %d\nstate_machine: %s\nnodes:\n",
		file.ClusterID[:], file.Epoch, file.RulesVersion, file.StateMachine)
	for _, n := range file.Nodes {
		if n.Removed {
			text += "  - {removed: true}\n"
		} else {
			text += fmt.Sprintf("  - {host: %s, port: %d, key: %s}\n", n.Host, n.Port, n.Key)
		}
	}
	return []byte(text)
}

func (x *trial) launchLibrary(path string, file *config.Config, id string) program {
	name := filepath.Join(x.t.TempDir(), "pbft.yaml")
	x.fail("writing a file", os.WriteFile(name, libraryFile(file), 0o600))

	p := &libraryProgram{loader: startLoader(path, name, x.keyFile(user), id), x: x}
	p.groups = x.veteran == nil // The veteran has concurrent callers. The visitors send their writes alone.
	p.service = x.books != nil
	ctx, cancel := context.WithCancel(x.ctx)
	var watching sync.WaitGroup
	p.stopWatching = func() {
		cancel()
		watching.Wait()
	}

	x.step("starting "+id, func(starting context.Context) error {
		if err := p.ping(starting); err != nil {
			return err
		}
		cpu, memory, err := p.usage()
		watching.Go(func() { x.fail("the process of "+id, p.watch(ctx, cpu, memory)) })
		return err
	})
	return p
}

// ping makes a call whose deadline has passed, which the library can answer by itself.
func (p *libraryProgram) ping(ctx context.Context) error {
	line, err := p.do(ctx, operation{Action: "prepare", Op: "ping", Timeout: 1}, nil)
	if line.Error != "" {
		return nil
	}
	return err
}

// watch checks, until ctx ends, that the process stays responsive and small. The arguments are its usage at the start.
func (p *libraryProgram) watch(ctx context.Context, startCPU time.Duration, startMemory int) error {
	for ; ; time.Sleep(100 * time.Millisecond) {
		before, _, _ := p.usage() // The second call reports any error.
		err := p.ping(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		after, memory, err := p.usage()
		switch {
		case err != nil:
			return err
		case after-before > freezeBound*startCPU:
			return fmt.Errorf("FROZEN: it has computed for %v before it noticed a deadline, but needs only %v to start",
				after-before, startCPU)
		case memory-startMemory > residentBound:
			return fmt.Errorf("MEMORY: it has grown by %d MiB, but the bound is %d MiB",
				(memory-startMemory)>>20, residentBound>>20)
		}
	}
}

func (p *libraryProgram) close() {
	p.stopWatching()
	p.kill()
}

func (p *libraryProgram) use(ctx context.Context, _ int, random *rand.Rand) error {
	if random.IntN(4) == 0 {
		return p.writeTogether(ctx)
	}

	op := p.x.newOp()
	name, call := "submit", operation{Op: op}
	var first outcome
	var err error
	switch random.IntN(3) {
	case 0:
		name = "sign and send"
		call, first, err = p.signAndSend(ctx, op)
	case 1:
		name = "submit with a key"
		call.Key = op
		fallthrough
	default:
		first, err = p.do(ctx, call, nil)
	}

	if err == nil {
		err = p.x.truth.checkWrite(op, first.Batch, first.Result)
	}
	if err == nil && call.Key+call.Stored != "" { // The write has a name, so a repeat must get the same result.
		var again outcome
		if again, err = p.do(ctx, call, nil); err == nil {
			err = p.x.truth.checkWrite(op, again.Batch, again.Result)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	if random.IntN(3) == 0 {
		return p.position(ctx)
	}
	return p.read(ctx)
}

// writeTogether makes several writes at once, so that they can share a group. Every second one has an idempotency key.
func (p *libraryProgram) writeTogether(ctx context.Context) error {
	var errs [groupSize]error
	var writing sync.WaitGroup
	for i := range errs {
		writing.Go(func() {
			call := operation{Op: p.x.newOp()}
			if i%2 == 1 {
				call.Key = call.Op
			}

			r, err := p.do(ctx, call, nil)
			if errs[i] = err; err == nil {
				errs[i] = p.x.truth.checkWrite(call.Op, r.Batch, r.Result)
			}
		})
	}
	writing.Wait()

	if err := errors.Join(errs[:]...); err != nil {
		return fmt.Errorf("concurrent writes: %w", err)
	}
	return nil
}

// signAndSend sends a stored request. If that is proven to have lost its number, it makes a new one, as the error says.
func (p *libraryProgram) signAndSend(ctx context.Context, op string) (call operation, r outcome, err error) {
	for losses := 0; ; losses++ {
		if r, err = p.do(ctx, operation{Action: "prepare", Op: op}, nil); err == nil {
			call = operation{Op: op, Stored: r.Stored}
			r, err = p.do(ctx, call, nil)
		}

		switch {
		case err == nil:
			return call, r, nil
		case !r.Never:
			return call, r, fmt.Errorf("after %d lost numbers: %w", losses, err)
		}
	}
}

// position checks that the present position of the feeds lies after every write that has been answered.
func (p *libraryProgram) position(ctx context.Context) error {
	last := p.x.truth.facts()[p.x.truth.floor()-1].batch
	r, err := p.do(ctx, operation{Action: "position"}, nil)
	if err == nil && batchOf(r.Result) <= last {
		return falsehood("the position is %q, but batch %d has been executed", r.Result, last)
	}
	return err
}

func (p *libraryProgram) read(ctx context.Context) error {
	return p.x.truth.checkRead(func() (string, error) {
		r, err := p.do(ctx, operation{Op: countOp, Read: true}, nil)
		return r.Result, err
	})
}

func (*libraryProgram) feeds() []string { return []string{"log", "mirror"} }

func (p *libraryProgram) follow(ctx context.Context, feed string, see func(item) error) error {
	_, err := p.do(ctx, operation{Action: feed, Op: copied}, see)
	return err
}
