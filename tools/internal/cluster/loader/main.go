//go:build ignore

// Command loader runs the Go client for the tools:
//
//	loader FILE KEY
//
// It reads operations from standard input, one JSON object per line, and carries them out concurrently. It writes each
// one back with its outcome. It reads its configuration file only once.
//
// The loader imports the client library from the main module, so a build constraint excludes it from the harness. It is
// built against the current source, and against that of old releases.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

// An operation is an Operation of the harness, which describes the fields, together with an ID.
type operation struct {
	ID, Connection                         int
	Client, Op, Result, Error              string
	Number                                 uint64
	Timeout                                time.Duration
	Call, Return                           int64
	Read, Try, Known, Gone, Unsent, Failed bool
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: loader FILE KEY")
	}
	if err := serve(os.Args[1], os.Args[2]); !errors.Is(err, io.EOF) {
		log.Fatal(err)
	}
}

func serve(file, keyFile string) error {
	cfg, err := config.Load(file)
	if err != nil {
		return err
	}
	o := pbftclient.FromConfig(cfg)
	o.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	if o.Key, o.ClientID, err = pbftclient.ReadKey(keyFile); err != nil {
		return err
	}
	clients := map[int]*pbftclient.Client{}
	for in := json.NewDecoder(os.Stdin); ; {
		var op operation
		if err := in.Decode(&op); err != nil {
			return err
		}
		if clients[op.Connection] == nil {
			if clients[op.Connection], err = pbftclient.New(o); err != nil {
				return err
			}
		}
		s, err := clients[op.Connection].Session(op.Client)
		if err != nil {
			return err
		}
		go func() {
			op.run(s)
			line, _ := json.Marshal(op)                // Marshalling these fields cannot fail.
			_, _ = os.Stdout.Write(append(line, '\n')) // A file serialises its writes, and SIGPIPE ends the program.
		}()
	}
}

var began = time.Now()

func now() int64 { return began.UnixNano() + int64(time.Since(began)) }

// run carries out the operation and records its outcome.
func (op *operation) run(s *pbftclient.Session) {
	ctx := context.Background()
	if op.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.Timeout)
		defer cancel()
	}

	op.Call = now()
	r, err := op.send(ctx, s)
	op.Return = now()
	if err == nil {
		op.Known = true
		op.Number = r.Number
		op.Gone = r.Gone
		op.Result = string(r.Value)
		return
	}

	op.Error = err.Error()
	op.Unsent = errors.Is(err, pbftclient.ErrNotSent)
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		op.Number = unknown.Number
		op.Unsent = false
	} else {
		op.Failed = !op.Unsent
	}
}

func (op *operation) send(ctx context.Context, s *pbftclient.Session) (r pbftclient.Result, err error) {
	if op.Read && op.Try {
		if r, op.Read, _ = s.TryRead(ctx, []byte(op.Op)); op.Read {
			return pbftclient.Result{Value: r.Value}, nil
		}
	}
	switch {
	case op.Read:
		return s.Read(ctx, []byte(op.Op))
	case op.Number == 0:
		return s.Submit(ctx, []byte(op.Op))
	}
	return s.SubmitNumber(ctx, op.Number, []byte(op.Op))
}
