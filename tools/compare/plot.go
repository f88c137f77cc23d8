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

// Sizes in pixels: the area between the axes, and a bar. plot.svg.tmpl has the same.
const (
	plotLeft, plotRight = 80, 780
	plotTop, plotBottom = 72, 400
	barWidth            = 44
)

// colours also differ in brightness, so that colour-blind readers can tell them apart.
var colours = [2]string{"#0072b2", "#e69f00"}

//go:embed plot.svg.tmpl
var plotText string

var plotTemplate = template.Must(template.New("plot").Parse(plotText))

// bar is a rectangle that stands on the horizontal axis, with its value above.
type bar struct {
	X, Y, Height, Middle float64
	Colour, Text         string
}

// mark is a text at a position on an axis.
type mark struct {
	At    float64
	Lines []string
}

// plot returns the throughput of all shapes as an SVG document: a group of bars for each,
// on a logarithmic axis, because one request at a time gets a hundredth of what many get.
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
	_ = plotTemplate.Execute(&b, p) // cannot fail: the test draws every part
	return b.Bytes()
}

// axis is the vertical, logarithmic axis between two powers of ten.
type axis struct{ low, high int }

// newAxis covers all values. The least of them is at least twice the low end, so that its
// bar can be seen.
func newAxis(values []float64) axis {
	low, high := math.Inf(1), 0.0
	for _, v := range values {
		low, high = min(low, v), max(high, v)
	}
	return axis{int(math.Floor(math.Log10(low / 2))), int(math.Ceil(math.Log10(high)))}
}

// at returns the pixel of a value.
func (a axis) at(value float64) float64 {
	return plotBottom - (plotBottom-plotTop)*(math.Log10(value)-float64(a.low))/float64(a.high-a.low)
}

// grouped returns a number with commas between its thousands, and a fraction only below 10.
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
