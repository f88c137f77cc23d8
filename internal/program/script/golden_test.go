package script

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestGolden runs the files in testdata/golden. The command "eval" takes an expression on each line, "refuse" takes a
// statement on each line, and "run" takes a program with a function main. They use language 0 unless they
// have the argument language.
//
// Only traces and the wording of refusals may ever change. Results, errors and fuel are frozen.
func TestGolden(t *testing.T) {
	datadriven.Walk(t, "testdata/golden", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var language Language
			d.MaybeScanArgs(t, "language", &language)
			if d.Cmd == "run" {
				return runGolden(t, language, d.Input)
			}

			var out strings.Builder
			for line := range strings.SplitSeq(d.Input, "\n") {
				if d.Cmd == "refuse" {
					_, err := Compile("def main(x): "+line, language, testModule)
					fmt.Fprintf(&out, "%s\n    %v\n", line, err)
					continue
				}

				text, used, err := callMain(loadIn(t, language, "def main(): return "+line))
				fmt.Fprintf(&out, "%s\n    %s  [fuel %d]\n", line, outcome(text, err), used)
			}
			return out.String()
		})
	})
}

func runGolden(t *testing.T, language Language, source string) string {
	if _, err := Compile(source, language, testModule); err != nil {
		return err.Error()
	}

	text, used, err := callMain(loadIn(t, language, source))
	report := fmt.Sprintf("%s  [fuel %d]\n", outcome(text, err), used)

	var failed *Error
	if errors.As(err, &failed) {
		for _, at := range slices.Compact(failed.Trace) {
			report += fmt.Sprintf("    line %d, in %s\n", at.Line, at.Function)
		}
	}
	return report
}
