package plot

import (
	"bytes"
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"math"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the golden file")

const plotFile = "testdata/curve.svg"

// curve is a typical series. Its last point has a lower throughput than the one before.
var curve = []Point{
	{"1", 1380, 660, 1450},
	{"10", 9120, 980, 2300},
	{"100", 61_250, 1500, 4100},
	{"1000", 248_000, 3900, 9800},
	{"10000", 452_300, 21_000, 44_000},
	{"20000", 447_000, 43_500, 98_000},
}

func TestGoldenPlot(t *testing.T) {
	got := Curve("kv-put, operations of 64 bytes, closed loop, 4 replicas", "at each point: requests in flight", curve)
	checkXML(t, got)
	if *update {
		if err := os.WriteFile(plotFile, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(plotFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the drawing differs from %s; if that is intended, run this test with -update and look at the file",
			plotFile)
	}
	for _, want := range []string{
		`<rect width="800" height="500" fill="#ffffff"/>`, "throughput, requests/s", "latency, ms", ">p50<", ">p99<",
		">1<", ">10<", ">100<", ">1,000<", ">10,000<", ">20,000<", "10,000: 452300 requests/s, p99 44.00 ms",
	} {
		if !bytes.Contains(got, []byte(want)) {
			t.Errorf("the drawing lacks %s", want)
		}
	}
}

func TestThePlotEscapesItsTexts(t *testing.T) {
	got := Curve(`<a> & "b"`, "<c>", []Point{{"<1>", 1, 1, 1}, {"2", 1, 1, 1}})
	checkXML(t, got)
	if strings.Contains(string(got), "<a>") || strings.Contains(string(got), "<1>") {
		t.Errorf("the drawing contains unescaped text:\n%s", got)
	}
}

func TestAxesCoverAllPoints(t *testing.T) {
	for _, points := range [][]Point{
		curve,
		{{"1", 0.3, 1, 1}, {"2", 0.4, 1, 1}},
		{{"1", 6, 1000, 1000}, {"2", 6, 1000, 1000}}, // exactly on ticks
		{{"1", 1e7, 999, 1001}, {"2", 1, 2, 600e6}},
	} {
		x, y := curveAxes(points)
		if n := len(x.ticks); n < 4 || n > 8 || len(y.ticks) < 2 || len(y.ticks) > 14 {
			t.Errorf("%v: too few or too many ticks: %v on the x axis and %v on the y axis", points, x.ticks, y.ticks)
		}
		for i := range x.ticks[1:] {
			if x.text(x.ticks[i]) == x.text(x.ticks[i+1]) {
				t.Errorf("%v: two ticks have the same label, %s", points, x.text(x.ticks[i]))
			}
		}
		for _, p := range points {
			for _, us := range []int64{p.P50, p.P99} {
				if px, py := x.at(p.Throughput), y.at(us); px < plotLeft || px > plotRight ||
					!(py >= plotTop-1e-6 && py <= plotBottom+1e-6) || math.IsNaN(px) {
					t.Errorf("the point %v lies outside the axes, at (%v, %v)", p, px, py)
				}
			}
		}
	}
}

func TestLabelsDoNotCoverEachOther(t *testing.T) {
	at := []spot{{100, 300}, {104, 298}, {112, 290}, {400, 200}}
	below := []spot{{100, 360}, {104, 358}, {112, 350}, {400, 260}}
	points := []Point{{Label: "1"}, {Label: "10"}, {Label: "100"}, {Label: "1000"}}
	places := placeLabels(points, at, below)
	for i := range places {
		for j := range places[:i] {
			if math.Abs(places[i].x-places[j].x) < 8 && math.Abs(places[i].y-places[j].y) < plotFont-2 {
				t.Errorf("label %d at %v covers label %d at %v", i, places[i], j, places[j])
			}
		}
	}
	if alone := places[3]; alone.y >= 200 || alone.x >= 400 {
		t.Errorf("a label with room is at %v, want it above its marker", alone)
	}
}

func TestThousandsAreGrouped(t *testing.T) {
	for number, want := range map[string]string{"0": "0", "999": "999", "1000": "1,000", "1234567.25": "1,234,567.25",
		"0.001": "0.001"} {
		if got := grouped(number); got != want {
			t.Errorf("grouped(%s) = %s, want %s", number, got, want)
		}
	}
}

// checkXML fails the test unless text is a well-formed XML document.
func checkXML(t *testing.T, text []byte) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(string(text)))
	for elements := 0; ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && elements > 0 {
			return
		}
		if err != nil {
			t.Fatalf("invalid XML after %d elements: %v\n%s", elements, err, text)
		}
		if _, ok := token.(xml.StartElement); ok {
			elements++
		}
	}
}
