package program_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/pbft-go/pbft/server/internal/sandbox"
)

// The files in testdata pin results, error texts, events and fuel, all of which replicas must agree on. Add cases with
// -rewrite, but never change what an existing one computes. The commands are:
//
//	deploy   deploy the input
//	play     play the input as a transcript
//	eval     for each line of the input, call a program that returns that expression
//	full     leave no room in the state
//
// A file begins in language 0. The argument language changes that for the programs that follow.
func TestResultsAndFuelAreFrozen(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, file string) {
		box := sandbox.New()
		box.AppVersion = 0
		var out strings.Builder
		fresh := sandbox.Player{Sandbox: box, Out: &out}
		started := fresh

		datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
			out.Reset()
			d.MaybeScanArgs(t, "language", &box.AppVersion)

			var err error
			switch d.Cmd {
			case "deploy":
				started = fresh
				err = started.Start("test.star", d.Input, box.AppVersion)
			case "play":
				_, err = started.Play(strings.NewReader(d.Input))
			case "eval":
				for expression := range strings.SplitSeq(d.Input, "\n") {
					call := deploy(t, box, "def apply(op): return "+expression).Submit(op(""))[0]
					fmt.Fprintf(&out, "%7d %4d %.200q\n", call.Fuel, len(call.Result), call.Result)
				}
			case "full":
				box.Store.SetLimit(box.Store.Size())
			default:
				t.Fatalf("unknown command %s", d.Cmd)
			}

			if err != nil {
				fmt.Fprintln(&out, err)
			}
			return out.String()
		})
	})
}
