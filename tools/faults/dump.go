//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// entry is one executed operation, as JSON text.
type entry struct {
	id string // id holds the client and the request number.
	op string // op is the operation, or its digest if it is long.
}

// Operations of at least longOp bytes are replaced by their digest, because some cases order gigabytes.
const longOp = 256

// dump returns the operations that replica i has executed, as reported by pbft dump.
func (c *trial) dump(ctx context.Context, i int) ([]entry, error) {
	p, err := c.Run(ctx, "pbft", "dump", "--replica", strconv.Itoa(i))
	if c.forgot[i] && hasGaps(p) {
		err = nil
	}
	if err := cmp.Or(c.Procs[i].Check(), err); err != nil {
		return nil, err
	}
	return readDump(&p.Stdout)
}

// hasGaps reports whether a dump has failed only because batches are missing. p is nil if it did not start.
func hasGaps(p *cluster.Process) bool {
	return p != nil && strings.Contains(p.Stderr.String(), "the dump is incomplete")
}

// stored returns the operations that pbftd dump finds in the data directory of replica i. The replica must be stopped.
func (c *trial) stored(ctx context.Context, i int) ([]entry, error) {
	p, err := c.Run(ctx, "pbftd", "dump", c.Data(i))
	if err != nil && !hasGaps(p) {
		return nil, err
	}
	return readDump(&p.Stdout)
}

// checkData runs pbftd check on the data directory of replica i. The replica must be stopped.
func checkData(ctx context.Context, c *trial, i int) error {
	_, err := c.Run(ctx, "pbftd", "check", c.Data(i))
	return err
}

// dumps returns the dumps of all running replicas that have the complete history. The dump of a replica that lost its
// data is checked here instead of being returned: it may start late, but it must end like the others.
func (c *trial) dumps(ctx context.Context) map[int][]entry {
	dumps := map[int][]entry{}
	var longest []entry
	for _, i := range c.included() {
		d, err := c.dump(ctx, i)
		if err != nil {
			c.result.check(err)
			continue
		}
		dumps[i] = d
		if len(d) > len(longest) && !c.forgot[i] {
			longest = d
		}
	}
	for i, d := range dumps {
		if !c.forgot[i] {
			continue
		}
		delete(dumps, i)
		if p := endDifference(d, longest); p != "" {
			c.result.fail("replica %d, which lost its data, differs from the end of the others: %s", i, p)
		}
	}
	return dumps
}

// endDifference describes how d differs from the end of all. It returns "" if d is a suffix of all.
func endDifference(d, all []entry) string { return difference(d, all[max(0, len(all)-len(d)):]) }

// readDump parses a dump, which has the form [[[client, number], data], …].
func readDump(r io.Reader) ([]entry, error) {
	dec := json.NewDecoder(r)
	switch t, err := dec.Token(); {
	case err != nil:
		return nil, err
	case t != json.Delim('['):
		return nil, fmt.Errorf("the dump begins with %v, want [", t)
	}
	var entries []entry
	for dec.More() {
		var e [2]json.RawMessage
		if err := dec.Decode(&e); err != nil {
			return nil, fmt.Errorf("entry %d: %w", len(entries), err)
		}
		op := string(e[1])
		if len(op) >= longOp {
			op = fmt.Sprintf("%x", sha256.Sum256(e[1]))
		}
		entries = append(entries, entry{id: strings.Trim(string(e[0]), "[]"), op: op})
	}
	_, err := dec.Token()
	return entries, err
}

// checkDumps compares the dumps with each other and with the acknowledged operations, and returns the problems that it
// finds. The callers' operations are checked one by one. Those of pbft bench are recognised by their client names and
// are only counted: there must be at least benched of them.
func checkDumps(dumps map[int][]entry, calls []operation, benched uint64) (problems []string) {
	longest := longestDump(dumps)
	for _, i := range slices.Sorted(maps.Keys(dumps)) {
		d := dumps[i]
		if i != longest {
			other := difference(d, dumps[longest])
			if other == "" {
				continue // Identical dumps need to be checked only once.
			}
			problems = append(problems, fmt.Sprintf("replica %d differs from replica %d: %s", i, longest, other))
		}
		for _, p := range checkDump(d, calls, benched) {
			problems = append(problems, fmt.Sprintf("replica %d: %s", i, p))
		}
	}
	return problems
}

// longestDump returns the first replica whose dump has the most operations, or 0 if there is no dump.
func longestDump(dumps map[int][]entry) int {
	if len(dumps) == 0 {
		return 0
	}
	all := slices.Sorted(maps.Keys(dumps))
	return slices.MaxFunc(all, func(a, b int) int { return cmp.Compare(len(dumps[a]), len(dumps[b])) })
}

// difference describes the first difference between a and b, or returns "" if they are equal.
func difference(a, b []entry) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("operation %d is [%s] %.40s here, [%s] %.40s there", i, a[i].id, a[i].op, b[i].id, b[i].op)
		}
	}
	if len(a) != len(b) {
		return fmt.Sprintf("%d operations here, %d there", len(a), len(b))
	}
	return ""
}

// checkDump looks for repeated and missing operations.
func checkDump(d []entry, calls []operation, benched uint64) (problems []string) {
	seen := make(map[string]bool, len(d))
	var twice findings
	var others uint64
	for _, e := range d {
		if seen[e.id] {
			twice.add("[%s] %.40s", e.id, e.op)
			continue
		}
		seen[e.id] = true
		if strings.Contains(e.id, "bench") {
			others++
		}
	}
	problems = twice.appendTo(problems, "operations were executed twice")
	problems = append(problems, checkExecutedOnce(d, calls)...)

	if others < benched {
		problems = append(problems, fmt.Sprintf("the dump has %d operations from pbft bench, which received %d replies",
			others, benched))
	}
	return problems
}

// checkExecutedOnce recognises writes by their text, which is unique. Their numbers would not do, because each repeat
// of a write with an idempotency key has a new one.
func checkExecutedOnce(dump []entry, ops []operation) (problems []string) {
	executions := map[string]int{}
	for _, e := range dump {
		executions[e.op]++
	}

	var wrong findings
	for _, op := range ops {
		if n := executions[strconv.Quote(op.Op)]; op.Known && !op.Read && n != 1 {
			wrong.add("%q was executed %d times", op.Op, n)
		}
	}
	return wrong.appendTo(nil, "acknowledged writes were not executed exactly once")
}
