package pbft

import (
	"bytes"
	_ "embed" // for plot.svg.tmpl
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// plotPoint is a point of a series in the plot.
type plotPoint struct {
	label      string
	throughput float64 // requests/s
	p50, p99   int64   // latency in microseconds, at least 1
}

// Dimensions in pixels: the width of the drawing, and the area between its axes. They must match plot.svg.tmpl.
const (
	plotWidth           = 800
	plotLeft, plotRight = 80, 770
	plotTop, plotBottom = 72, 440
	plotFont            = 12
	markerSize          = 4 // half the size of a marker
)

// plotText is the template that draws the axes, lines and markers. Its colours also differ in brightness, so that
// colour-blind readers can tell them apart. It paints its own background, in case the viewer's is dark, and outlines
// the labels in white so that they stay readable on top of a line.
//
//go:embed plot.svg.tmpl
var plotText string

var plotTemplate = template.Must(template.New("plot").Parse(plotText))

// spot is a position in pixels from the upper left corner.
type spot struct{ x, y float64 }

// X, Y and Move are for the template.
func (s spot) X() string              { return fmt.Sprintf("%.1f", s.x) }
func (s spot) Y() string              { return fmt.Sprintf("%.1f", s.y) }
func (s spot) Move(x, y float64) spot { return spot{s.x + x, s.y + y} }

// mark is a position with a label or tooltip.
type mark struct {
	spot
	Text string
}

// drawPlot renders two or more points as an SVG document, with throughput on the horizontal axis and latency on a
// logarithmic vertical axis. Its output is deterministic.
func drawPlot(title, subtitle string, points []plotPoint) []byte {
	p := struct {
		Title, Subtitle                  string
		XTicks, YTicks, P50, P99, Labels []mark
	}{Title: title, Subtitle: subtitle}
	x, y := newLinearAxis(points), newLogAxis(points)
	for _, tick := range x.ticks {
		p.XTicks = append(p.XTicks, mark{spot{x: x.at(tick)}, x.text(tick)})
	}
	for _, tick := range y.ticks {
		p.YTicks = append(p.YTicks, mark{spot{y: y.at(tick)}, y.text(tick)})
	}
	var p50, p99 []spot
	for i, v := range points {
		p50 = append(p50, spot{x.at(v.throughput), y.at(v.p50)})
		p99 = append(p99, spot{x.at(v.throughput), y.at(v.p99)})
		p.P50 = append(p.P50, mark{p50[i], v.about("p50", v.p50)})
		p.P99 = append(p.P99, mark{p99[i], v.about("p99", v.p99)})
	}
	for i, at := range placeLabels(points, p99, p50) {
		p.Labels = append(p.Labels, mark{at, grouped(points[i].label)})
	}
	var b bytes.Buffer
	_ = plotTemplate.Execute(&b, p) // This cannot fail, and the tests execute every part of the template.
	return b.Bytes()
}

func (x *plotPoint) about(quantile string, us int64) string {
	return fmt.Sprintf("%s: %.0f requests/s, %s %s ms", grouped(x.label), x.throughput, quantile, ms(us))
}

// box is an area that a text or a marker covers.
type box struct{ left, top, right, bottom float64 }

func (a box) overlaps(b box) bool {
	return a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom
}

// placeLabels finds a free position for each point's label: beside its upper marker,
// above it, or below its lower marker. A position is the left end of the text's base
// line.
func placeLabels(points []plotPoint, upper, lower []spot) []spot {
	var taken []box
	for _, spots := range [][]spot{upper, lower} {
		for _, s := range spots {
			taken = append(taken, box{s.x - markerSize, s.y - markerSize, s.x + markerSize, s.y + markerSize})
		}
	}
	places := make([]spot, len(points))
	for i := range points {
		width := 0.6 * plotFont * float64(len(grouped(points[i].label))) // an estimate
		u, l := upper[i], lower[i]
		options := []spot{
			{u.x - width/2, u.y - 8}, {u.x - width - 8, u.y + 4}, {u.x + 8, u.y + 4}, {l.x - width/2, l.y + 18},
			{u.x - width/2, u.y - 24},
		}
		for j, at := range options {
			covers := box{at.x, at.y - plotFont + 2, at.x + width, at.y + 2}
			free := covers.left > plotLeft && covers.right < plotWidth && covers.top > plotTop-10 && covers.bottom < plotBottom
			for _, b := range taken {
				free = free && !covers.overlaps(b)
			}
			if free || j == len(options)-1 { // The labels of very close points may overlap.
				places[i] = at
				taken = append(taken, covers)
				break
			}
		}
	}
	return places
}

// linearAxis is the horizontal axis, in requests/s from 0.
type linearAxis struct {
	ticks    []float64
	decimals int // number of decimal places in the ticks' labels
}

// newLinearAxis covers all throughputs with about six ticks, at steps of 1, 2 or 5
// times a power of ten.
func newLinearAxis(points []plotPoint) linearAxis {
	most := 0.0
	for _, p := range points {
		most = max(most, p.throughput)
	}
	exponent := math.Floor(math.Log10(most / 6))
	step := 10 * math.Pow(10, exponent)
	for _, m := range []float64{5, 2, 1} {
		if s := m * math.Pow(10, exponent); s >= most/6 {
			step = s
		}
	}
	a := linearAxis{decimals: max(0, int(-math.Floor(math.Log10(step))))}
	for i := range int(math.Ceil(most/step)) + 1 {
		a.ticks = append(a.ticks, float64(i)*step)
	}
	return a
}

// at returns the x coordinate of a value, in pixels.
func (a *linearAxis) at(v float64) float64 {
	return plotLeft + (plotRight-plotLeft)*v/a.ticks[len(a.ticks)-1]
}

func (a *linearAxis) text(tick float64) string {
	return grouped(strconv.FormatFloat(tick, 'f', a.decimals, 64))
}

// logAxis is the vertical axis, with values in microseconds and labels in milliseconds.
type logAxis struct{ ticks []int64 }

// maxFineDecades is the largest number of decades for which the axis also has ticks between the powers of ten.
const maxFineDecades = 4

// newLogAxis covers all latencies, from the tick below the lowest to the one above the
// highest.
func newLogAxis(points []plotPoint) logAxis {
	low, high := points[0].p50, points[0].p99
	for _, p := range points {
		low, high = min(low, p.p50), max(high, p.p99)
	}
	between := []int64{1, 2, 5}
	if math.Log10(float64(high)/float64(low)) > maxFineDecades {
		between = between[:1]
	}
	var a logAxis
	for ten := int64(1); ; ten *= 10 {
		for _, m := range between {
			tick := m * ten
			if tick <= low {
				a.ticks = a.ticks[:0] // Start the axis at this tick instead.
			}
			a.ticks = append(a.ticks, tick)
			if tick >= high && len(a.ticks) > 1 {
				return a
			}
		}
	}
}

// at returns the y coordinate of a latency, in pixels.
func (a *logAxis) at(us int64) float64 {
	low, high := float64(a.ticks[0]), float64(a.ticks[len(a.ticks)-1])
	return plotBottom - (plotBottom-plotTop)*math.Log(float64(us)/low)/math.Log(high/low)
}

func (a *logAxis) text(tick int64) string {
	return grouped(strconv.FormatFloat(float64(tick)/1000, 'f', -1, 64))
}

// grouped inserts thousands separators into a decimal number.
func grouped(number string) string {
	whole, fraction, _ := strings.Cut(number, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction != "" {
		whole += "." + fraction
	}
	return whole
}
