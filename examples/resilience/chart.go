package main

import (
	"bytes"
	"fmt"
	"time"
)

// Sizes of a chart, in pixels.
const (
	left        = 60
	stepWidth   = 14
	chartHeight = 200
)

// colors has one for each run. People with color blindness can tell them apart.
var colors = [...]string{"#d55e00", "#e69f00", "#009e73", "#0072b2"}

// drawCharts returns the timelines of the runs in SVG.
func drawCharts(runs []*record) []byte {
	var svg bytes.Buffer
	svg.WriteString(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 920 580" font-family="sans-serif" font-size="13">` + "\n")
	svg.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	drawChart(&svg, 50, "Answered requests per second", answered, runs)
	drawChart(&svg, 340, "Calls to the server per second", called, runs)
	svg.WriteString("</svg>\n")
	return svg.Bytes()
}

func drawChart(svg *bytes.Buffer, top int, title string, e event, runs []*record) {
	text := func(x, y int, color, s string) {
		fmt.Fprintf(svg, `<text x="%d" y="%d" fill="%s">%s</text>`+"\n", x, y, color, s)
	}
	perSecond := func(r *record, i int) int { return int(r.steps[i][e].Load()) * int(time.Second/step) }
	const rounding = 400
	highest := rounding
	for _, r := range runs {
		for i := range steps {
			highest = max(highest, (perSecond(r, i)/rounding+1)*rounding)
		}
	}
	y := func(value int) int { return top + chartHeight - chartHeight*value/highest }

	text(left, top-20, "black", title)
	for value := 0; value <= highest; value += highest / 4 {
		fmt.Fprintf(svg, `<path d="M%d %dh%d" stroke="#ddd"/>`+"\n", left, y(value), steps*stepWidth)
		text(15, y(value)+4, "#555", fmt.Sprint(value))
	}
	for _, p := range phases {
		x := left + p.begin*stepWidth
		fmt.Fprintf(svg, `<path d="M%d %dv%d" stroke="#ddd"/>`+"\n", x, top, chartHeight)
		text(x, y(0)+20, "#555", fmt.Sprintf("%v: %s", time.Duration(p.begin)*step, p.name))
	}
	for n, r := range runs {
		text(480+110*n, top-20, colors[n], r.name)
		fmt.Fprintf(svg, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, colors[n])
		for i := range steps {
			fmt.Fprintf(svg, "%d,%d ", left+i*stepWidth+stepWidth/2, y(perSecond(r, i)))
		}
		svg.WriteString("\"/>\n")
	}
}
