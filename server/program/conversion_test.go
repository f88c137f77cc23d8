package program_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/internal/sandbox"
	"github.com/pbft-go/pbft/server/statemachine"
)

func TestTheManualsExampleConvertsMoreEntriesThanOneUpgradeCould(t *testing.T) {
	const shipments = 30_000
	box := sandbox.New()
	for i := range shipments {
		box.Store.Put(fmt.Appendf(nil, "shipment/%05d", i), []byte("north"))
	}

	_, source, _ := strings.Cut(manual(t, "programs.md"), "# holders.star\n")
	source, _, _ = strings.Cut(source, "```")
	atOnce := strings.NewReplacer("PAGE = 100", fmt.Sprint("PAGE = ", shipments), `    continue_after("")`, "    timer(0)")
	if call := box.Deploy(atOnce.Replace(source))[0]; !strings.Contains(call.Result, "out of fuel") {
		t.Fatalf("converting all entries in upgrade gave %q, want it to run out of fuel", call.Result)
	}
	deploy(t, box, source)

	// Between the pages, shipments change hands both behind the conversion and ahead of it.
	for i := 0; ; i++ {
		if _, converting := box.Store.Get([]byte("converting")); !converting {
			break
		}
		handOver := statemachine.Op{Client: "north", Data: fmt.Appendf(nil, "%05d south", i*7919%shipments)}
		for _, call := range box.Submit(handOver) {
			if call.Failed || i > shipments/100 {
				t.Fatalf("in batch %d of the conversion, %s gave %q", i, call.Function, call.Result)
			}
		}
	}

	want := map[string]bool{}
	for key, holder := range box.Store.Scan([]byte("shipment/")) {
		want[fmt.Sprintf("held/%s/%s", holder, strings.TrimPrefix(string(key), "shipment/"))] = true
	}
	got := map[string]bool{}
	for key := range box.Store.Scan([]byte("held/")) {
		got[string(key)] = true
	}
	if len(want) != shipments || !maps.Equal(got, want) {
		t.Errorf("the index has %d entries, which do not match the %d shipments", len(got), len(want))
	}
}
