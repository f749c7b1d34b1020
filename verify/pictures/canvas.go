package main

import (
	"fmt"
	"html"
	"strings"
	"unicode/utf8"
)

// width is the width of every picture, in pixels.
const width = 760

// A color is a class of the style sheet. It sets the color of lines and text, and a paler one for areas.
type color string

const (
	plain  color = "plain"
	gray   color = "gray"
	blue   color = "blue"
	green  color = "green"
	orange color = "orange"
	purple color = "purple"
	red    color = "red"
)

// A picture has its own background, so it is readable also if the page and the browser differ in their themes.
const styleSheet = `<style>
svg{font:15px Helvetica,Arial,sans-serif;--paper:#fff}
.plain{color:#1f2328;--area:#f0f2f5}.gray{color:#636c76;--area:#f6f8fa}.blue{color:#0757ba;--area:#ddf0ff}
.green{color:#116329;--area:#d8f8e0}.orange{color:#9a4500;--area:#ffecd6}.purple{color:#6e40c9;--area:#f3e8ff}.red{color:#c01c28;--area:#ffe7e5}
@media (prefers-color-scheme:dark){svg{--paper:#0d1117}
.plain{color:#e6edf3;--area:#232a33}.gray{color:#9ea7b1;--area:#161b22}.blue{color:#79c0ff;--area:#10294a}
.green{color:#6fdd8b;--area:#10301b}.orange{color:#ffb366;--area:#3b230c}.purple{color:#d2a8ff;--area:#2b1d47}.red{color:#ff9088;--area:#42181b}}
text{fill:currentColor;text-anchor:middle}rect,circle{fill:var(--area);stroke:currentColor}path{fill:none;stroke:currentColor;stroke-width:2}
.paper{fill:var(--paper);stroke:#8886}.title{font-size:19px;font-weight:bold}.bold{font-weight:bold}.left{text-anchor:start}.small{font-size:13px}
.dashed{stroke-dasharray:6 5}.thin{stroke-width:1;opacity:.6}.thick{stroke-width:10}
</style>`

// A canvas collects the elements of an SVG picture. Coordinates are whole numbers, so that the file is
// the same on all processors.
type canvas struct{ elements strings.Builder }

// svg returns the picture, with a title that states its point.
func (c *canvas) svg(title string, height int) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">
<title>%[3]s</title>
%[4]s
<rect class="paper" x="0.5" y="0.5" width="%[5]d" height="%[6]d" rx="8"/>
<text class="plain title" x="%[7]d" y="34">%[3]s</text>
%[8]s</svg>
`, width, height, html.EscapeString(title), styleSheet, width-1, height-1, width/2, c.elements.String())
}

// text draws a line of text whose middle is at the height y.
func (c *canvas) text(x, y int, class color, text string) {
	fmt.Fprintf(&c.elements, "<text class=%q x=\"%d\" y=\"%d\">%s</text>\n", class, x, y+5, html.EscapeString(text))
}

func (c *canvas) box(x, y, w, h int, class color) {
	fmt.Fprintf(&c.elements, "<rect class=%q x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" rx=\"8\"/>\n", class, x, y, w, h)
}

func (c *canvas) circle(x, y, radius int, class color) {
	fmt.Fprintf(&c.elements, "<circle class=%q cx=\"%d\" cy=\"%d\" r=\"%d\"/>\n", class, x, y, radius)
}

func (c *canvas) path(class color, format string, args ...any) {
	fmt.Fprintf(&c.elements, "<path class=%q d=%q/>\n", class, fmt.Sprintf(format, args...))
}

// label draws a text in a box around the point x, y.
func (c *canvas) label(x, y int, class color, text string) {
	w := 15*utf8.RuneCountInString(text)/2 + 20
	c.box(x-w/2, y-13, w, 26, class)
	c.text(x, y, class, text)
}

// arrow draws a horizontal arrow.
func (c *canvas) arrow(from, to, y int, class color) {
	back := -9
	if to < from {
		back = 9
	}
	c.path(class, "M%d %dH%dm%d -5l%d 5l%d 5", from, y, to, back, -back, back)
}

// cross draws the mark of a lost message or a cut link.
func (c *canvas) cross(x, y int) { c.path(red, "M%d %dl12 12m0 -12l-12 12", x-6, y-6) }
