//go:build ignore

// Command loader is the long-lived Go client of the lifecycle test:
//
//	loader FILE KEY
//
// It reads requests from standard input, one JSON object per line, and answers each with a line that holds the result
// or an error. It reads its configuration file only once, and never gives up on a request.
//
// The loader imports the client library from the main module, so a build constraint excludes it from the tools module.
// The test builds it twice: against the current source, and against that of the old release.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"log/slog"
	"os"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

type request struct {
	Client, Op string
	Number     uint64 // Number is 0 if the library picks it.
	Read       bool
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
	client, err := pbftclient.New(o)
	if err != nil {
		return err
	}
	defer client.Close()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var q request
		if err := in.Decode(&q); err != nil {
			return err
		}
		var reply struct{ Result, Error string }
		switch r, err := send(context.Background(), client, &q); {
		case err != nil:
			reply.Error = err.Error()
		case r.Gone:
			reply.Error = "the result is no longer kept"
		default:
			reply.Result = string(r.Value)
		}
		if err := out.Encode(reply); err != nil {
			return err
		}
	}
}

func send(ctx context.Context, client *pbftclient.Client, q *request) (pbftclient.Result, error) {
	s, err := client.Session(q.Client)
	switch {
	case err != nil:
		return pbftclient.Result{}, err
	case q.Read:
		return s.Read(ctx, []byte(q.Op))
	case q.Number == 0:
		return s.Submit(ctx, []byte(q.Op))
	}
	return s.SubmitNumber(ctx, q.Number, []byte(q.Op))
}
