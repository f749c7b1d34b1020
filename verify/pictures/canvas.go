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
// Some renderers know neither variables nor the shorthand font, so the sheet has none.
const styleSheet = `<style>
.paper{fill:#fff}
.plain{fill:#f0f2f5;stroke:#1f2328}text.plain{fill:#1f2328}
.gray{fill:#f6f8fa;stroke:#636c76}text.gray{fill:#636c76}
.blue{fill:#ddf0ff;stroke:#0757ba}text.blue{fill:#0757ba}
.green{fill:#d8f8e0;stroke:#116329}text.green{fill:#116329}
.orange{fill:#ffecd6;stroke:#9a4500}text.orange{fill:#9a4500}
.purple{fill:#f3e8ff;stroke:#6e40c9}text.purple{fill:#6e40c9}
.red{fill:#ffe7e5;stroke:#c01c28}text.red{fill:#c01c28}
@media (prefers-color-scheme:dark){
.paper{fill:#0d1117}
.plain{fill:#232a33;stroke:#e6edf3}text.plain{fill:#e6edf3}
.gray{fill:#161b22;stroke:#9ea7b1}text.gray{fill:#9ea7b1}
.blue{fill:#10294a;stroke:#79c0ff}text.blue{fill:#79c0ff}
.green{fill:#10301b;stroke:#6fdd8b}text.green{fill:#6fdd8b}
.orange{fill:#3b230c;stroke:#ffb366}text.orange{fill:#ffb366}
.purple{fill:#2b1d47;stroke:#d2a8ff}text.purple{fill:#d2a8ff}
.red{fill:#42181b;stroke:#ff9088}text.red{fill:#ff9088}
}
text{font-family:Helvetica,Arial,sans-serif;font-size:15px;text-anchor:middle;stroke-width:0}path{fill-opacity:0;stroke-width:2}
.paper{stroke:#888;stroke-opacity:.4}.title{font-size:19px;font-weight:bold}.bold{font-weight:bold}.left{text-anchor:start}.small{font-size:13px}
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
