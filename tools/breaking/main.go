// Command breaking compares the API of the working directory with that of the latest release, and checks that
// CHANGELOG.md lists exactly the names that have been removed or changed. "bash .ci/run breaking" prepares its input.
//
// buf finds the breaks in the proto files (proto.go). For Go (golang.go) and the libraries, each tree is described by a
// listing of facts, and a fact that no longer holds is a break (listing.go). The changelog's table must account for
// them all (changelog.go). Additions need no record.
//
// That table has the header "| removed or changed name | what to do |", and stands above the section of the latest
// release. The first cell of a row holds one or more names in backticks:
//
//   - A Go name has the package, type and member, as in config.Config.Nodes. A removed type covers its members.
//   - A protobuf name is given in full, as in pbft.v1.Hello.index, and covers the Go names generated from it.
//   - A library's name has the class and member, and covers the other library's name if that is spelt alike.
//
// A type of a package that the manual does not teach is compared by its name alone, so it may move, but its members
// count if a taught package has an alias for it. The libraries' listers, client/python/tests/names.py and
// client/typescript/test/names.ts, compare types as text. A parameter that accepts a further type therefore needs a row
// too, which says that nothing has to be done.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A breakage is one way in which a program for the release may have stopped working.
type breakage struct {
	name   string // name is what the changelog calls it.
	api    string // api is the language that it concerns.
	detail string

	// owner is the outermost type that has gone together with the name, or "". Listing it is enough.
	owner string
}

const (
	inProtobuf = "protobuf"
	inGo       = "Go"
)

type options struct{ release, sources, names, buf string }

func main() {
	var o options
	flag.StringVar(&o.release, "release", "", "`number` of the latest release")
	flag.StringVar(&o.sources, "sources", "", "`directory` with its sources")
	flag.StringVar(&o.names, "names", "", "`directory` with the lists that \"tools/libraries/run names\" has written")
	flag.StringVar(&o.buf, "buf", "", "`path` of buf")
	flag.Parse()
	if o.release == "" || o.sources == "" || o.names == "" || o.buf == "" || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}

	if err := o.check(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (o options) check() error {
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return err
	}
	rows, err := readRows(string(changelog), o.release)
	if err != nil {
		return err
	}

	found, err := o.findBreakages()
	if err != nil {
		return err
	}
	if problems := judge(found, rows, o.release); problems != nil {
		return errors.New(strings.Join(problems, "\n\n"))
	}
	fmt.Printf("the changelog lists all %d breaks of release %s\n", len(found), o.release)
	return nil
}

func (o options) findBreakages() ([]breakage, error) {
	found, err := compareProto(o.buf, o.sources)
	if err != nil {
		return nil, err
	}

	released, err := listGo(o.sources)
	if err != nil {
		return nil, err
	}
	current, err := listGo(".")
	if err != nil {
		return nil, err
	}
	found = append(found, compare(inGo, released, current)...)

	for _, language := range []string{"Python", "TypeScript"} {
		released, err := readListing(filepath.Join(o.names, "release-"+language+".txt"))
		if err != nil {
			return nil, err
		}
		current, err := readListing(filepath.Join(o.names, "head-"+language+".txt"))
		if err != nil {
			return nil, err
		}
		found = append(found, compare(language, released, current)...)
	}
	return found, nil
}

// output runs a command in a directory, and leaves its messages on the terminal.
func output(dir, program string, args ...string) ([]byte, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s %s in %s: %w", program, args[0], dir, err)
	}
	return out, nil
}
