//go:build linux

package main

import (
	"bytes"
	_ "embed" // for plot.svg.tmpl
	"fmt"
	"math"
	"strings"
	"text/template"
)

// These are the edges of the plot area and the width of a bar, in pixels. They must match plot.svg.tmpl.
const (
	plotLeft, plotRight = 80, 780
	plotTop, plotBottom = 72, 400
	barWidth            = 44
)

// colours holds each system's colour. They also differ in brightness, so that colour-blind readers can tell them apart.
var colours = [2]string{"#0072b2", "#e69f00"}

//go:embed plot.svg.tmpl
var plotText string

var plotTemplate = template.Must(template.New("plot").Parse(plotText))

// bar is a rectangle that stands on the horizontal axis, with its value above.
type bar struct {
	X, Y, Height, Middle float64
	Colour, Text         string
}

// mark is a label at a position on an axis.
type mark struct {
	At    float64
	Lines []string
}

// plot draws the throughput as an SVG document, with a group of bars for each shape. The axis is logarithmic, because
// one request at a time achieves only about a hundredth of the throughput of many.
func plot(o *options, results []*result) []byte {
	p := struct {
		Title, Subtitle string
		Colours         [2]string
		Names           [2]string
		Ticks, Groups   []mark
		Bars            []bar
	}{Title: "Requests per second, by requests in flight", Subtitle: about(o), Colours: colours, Names: names}
	var values []float64
	for _, r := range results {
		values = append(values, mediansOf(r.Rounds[0]).Throughput, mediansOf(r.Rounds[1]).Throughput)
	}
	a := newAxis(values)
	for power := a.low; power <= a.high; power++ {
		value := math.Pow10(power)
		p.Ticks = append(p.Ticks, mark{a.at(value), []string{grouped(value)}})
	}
	width := float64(plotRight-plotLeft) / float64(len(results))
	for i, r := range results {
		middle := plotLeft + (float64(i)+0.5)*width
		p.Groups = append(p.Groups, mark{middle, strings.Split(r.Name, ", ")})
		for system := range names {
			value, x := values[2*i+system], middle+float64(system-1)*barWidth
			p.Bars = append(p.Bars, bar{
				X: x, Y: a.at(value), Height: plotBottom - a.at(value), Middle: x + barWidth/2,
				Colour: colours[system], Text: grouped(value),
			})
		}
	}
	var b bytes.Buffer
	_ = plotTemplate.Execute(&b, p) // This cannot fail, since the test exercises the whole template.
	return b.Bytes()
}

// axis is the vertical, logarithmic axis. It runs from 10^low to 10^high.
type axis struct{ low, high int }

// newAxis returns an axis that covers all values. The smallest value is at least twice the lower end, so that its bar
// is visible.
func newAxis(values []float64) axis {
	low, high := math.Inf(1), 0.0
	for _, v := range values {
		low, high = min(low, v), max(high, v)
	}
	return axis{int(math.Floor(math.Log10(low / 2))), int(math.Ceil(math.Log10(high)))}
}

// at returns the vertical position of a value, in pixels.
func (a axis) at(value float64) float64 {
	return plotBottom - (plotBottom-plotTop)*(math.Log10(value)-float64(a.low))/float64(a.high-a.low)
}

// grouped formats a number with commas as thousands separators. Only numbers below 10 keep a fraction.
func grouped(value float64) string {
	if value < 10 {
		return fmt.Sprintf("%.2g", value)
	}
	text := fmt.Sprintf("%.0f", value)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
