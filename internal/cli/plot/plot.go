// Package plot draws the results of benchmarks as SVG documents. Its output is deterministic.
//
// The colours also differ in brightness, so that colour-blind readers can tell them apart. Every drawing paints its
// own background, in case the viewer's is dark.
package plot

import (
	_ "embed"
	"fmt"
	"html/template"
)

// Dimensions in pixels: the width of the drawing, and the area between its axes. They must match the template.
const (
	plotWidth           = 800
	plotLeft, plotRight = 80, 770
	plotTop, plotBottom = 72, 440
	plotFont            = 12
	markerSize          = 4 // half the size of a marker
)

// spot is a position in pixels from the upper left corner.
type spot struct{ x, y float64 }

// X, Y and Move are for the template.
func (s spot) X() string              { return fmt.Sprintf("%.1f", s.x) }
func (s spot) Y() string              { return fmt.Sprintf("%.1f", s.y) }
func (s spot) Move(x, y float64) spot { return spot{x: s.x + x, y: s.y + y} }

// mark is a position with a label or tooltip.
type mark struct {
	spot
	Text string
}

//go:embed curve.svg.tmpl
var curveText string

var curveTemplate = template.Must(template.New("curve").Parse(curveText))
