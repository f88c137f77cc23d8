//go:build ignore

// Command loader runs the Go client for the tools. ../loader.go describes its arguments, its input and its output.
//
// The loader imports the client library from the main module, so a build constraint excludes it from the harness. It is
// built against the current source, and against that of the latest release, so it uses only what both have.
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
	ID, Connection                               int
	Action, Client, Op, Key, Stored, From        string
	Number, Batch                                uint64
	Read, Try                                    bool
	Timeout                                      time.Duration
	Call, Return                                 int64
	Result, Error                                string
	Known, Gone, Repeated, Unsent, Never, Failed bool
	Refused, OtherHistory                        bool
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
	if keyFile != "" {
		if o.Key, o.ClientID, err = pbftclient.ReadKey(keyFile); err != nil {
			return err
		}
	}

	clients := map[int]*pbftclient.Client{}
	for in := json.NewDecoder(os.Stdin); ; {
		var op operation
		if err := in.Decode(&op); err != nil {
			return err
		}

		if keyFile == "" {
			o.ClientID = op.Client
		}
		if clients[op.Connection] == nil {
			if clients[op.Connection], err = pbftclient.New(o); err != nil {
				return err
			}
		}

		c := clients[op.Connection]
		s, err := c.Session(op.Client)
		if err != nil {
			return err
		}
		go op.run(c, s)
	}
}

var began = time.Now()

func now() int64 { return began.UnixNano() + int64(time.Since(began)) }

// run carries out the operation, and writes it back with its outcome.
func (op *operation) run(c *pbftclient.Client, s *pbftclient.Session) {
	ctx := context.Background()
	if op.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.Timeout)
		defer cancel()
	}

	op.Call = now()
	carryOut(ctx, op, c, s)
	op.Return = now()
	reply(op)
}

func reply(message any) {
	line, _ := json.Marshal(message)           // Marshalling these fields cannot fail.
	_, _ = os.Stdout.Write(append(line, '\n')) // A file serialises its writes, and SIGPIPE ends the program.
}
