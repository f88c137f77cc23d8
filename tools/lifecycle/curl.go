//go:build linux

package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// curl is the transport of a caller that has no library, and calls a proxy.
type curl struct {
	ctx context.Context
	run *run
}

func (c curl) Follow(op cluster.Operation, handle func(cluster.Item)) (cluster.Operation, error) {
	switch op.Action {
	case cluster.Log:
		return c.stream(op, "/v1/follow/log", url.Values{}, handle)
	case cluster.Mirror:
		return c.stream(op, "/v1/mirror", url.Values{"prefix": {op.Op}}, handle)
	}
	return c.post(op)
}

func (c curl) command(path string, args ...string) *exec.Cmd {
	return exec.Command("curl", append(args, "-sS", "--noproxy", "*", "http://"+c.run.proxy()+path)...)
}

// post sends a read or a keyed write once.
func (c curl) post(op cluster.Operation) (cluster.Operation, error) {
	body, _ := json.Marshal(map[string]string{"data": op.Op}) // Marshalling strings cannot fail.
	args := []string{"-d", string(body), "--max-time", fmt.Sprint(op.Timeout.Seconds()), "-w", " %{http_code}"}
	path := "/read"
	if !op.Read {
		path = "/request"
		args = append(args, "-H", "Idempotency-Key: "+op.Key)
	}

	p, err := cluster.StartProcess(c.command(path, args...), "")
	if err == nil {
		err = p.Wait(c.ctx, 2*op.Timeout)
	}
	if err != nil {
		return op, err
	}
	return withResponse(op, p.Stdout.String()), nil
}

// withResponse returns an operation with the outcome that docs/api.md#retries gives to a body, followed by its status.
func withResponse(op cluster.Operation, response string) cluster.Operation {
	cut := strings.LastIndexByte(response, ' ')
	status := response[cut+1:]
	if status != "200" {
		op.Error = response
		op.Failed = !slices.Contains([]string{"429", "502", "503", "504"}, status)
		return op
	}

	var answer struct {
		Result   string
		Seq      uint64
		Key      string `json:"idempotency_key"`
		Repeated bool
	}
	if err := json.Unmarshal([]byte(response[:cut]), &answer); err != nil || answer.Key != op.Key {
		op.Error = "the response is not an answer to this call: " + response
		op.Failed = true
		return op
	}

	op.Known = true
	op.Result = answer.Result
	op.Batch = answer.Seq
	op.Repeated = answer.Repeated
	return op
}

// stream follows a feed or a mirror until it ends.
func (c curl) stream(
	op cluster.Operation, path string, query url.Values, handle func(cluster.Item),
) (cluster.Operation, error) {
	if op.From != "" {
		query.Set("from", op.From)
	}
	out, in := io.Pipe()
	cmd := c.command(path+"?"+query.Encode(), "-N")
	cmd.Stdout = in
	p, err := c.run.cluster.Spawn(cluster.Clients, "curl", cmd)
	if err != nil {
		return op, err
	}

	defer p.Kill()
	defer context.AfterFunc(c.ctx, p.Kill)()
	defer func() { _ = out.Close() }() // The process must not wait for a reader that has left.
	go func() {
		<-p.Done
		_ = in.Close()
	}()

	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil && !json.Valid(line) {
			return op, errors.New("the stream has broken")
		}
		item, failure := parseLine(line)
		if failure == "" {
			handle(item)
			continue
		}

		op.Error = strings.TrimSpace(string(line))
		op.OtherHistory = failure == "OUT_OF_RANGE"
		op.Failed = failure != "UNAVAILABLE"
		return op, nil
	}
}

// parseLine returns the item in a line of a stream, or else the code of its error.
func parseLine(line []byte) (item cluster.Item, failure string) {
	var fields struct {
		cluster.Item
		Gap   *struct{}
		Code  string // A refusal has its code here, and the last line of a stream has it in Error.
		Error struct{ Code string }
	}
	if err := json.Unmarshal(line, &fields); err != nil {
		return item, err.Error()
	}

	item = fields.Item
	if fields.Gap != nil {
		item.Type = "gap"
	}
	item.Type = cmp.Or(item.Type, "entry")
	return item, cmp.Or(fields.Code, fields.Error.Code)
}
