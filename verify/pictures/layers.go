package main

import "github.com/parley-go/parley/transport/sim"

// drawLayers draws the order of the layers in the client of docs/resilience.md. It shows no run.
func drawLayers(*sim.World) string {
	layers := []struct {
		name, purpose string
		color         color
	}{
		{"Rate limit", "lets the request wait for its turn", purple},
		{"Total timeout", "ends all attempts and waits in time", gray},
		{"Retry", "repeats an attempt that has failed", blue},
		{"Balancer", "chooses a server for each attempt", green},
		{"Breaker", "refuses calls to a server that keeps failing", orange},
		{"Attempt timeout", "ends a call that hangs", gray},
	}
	const top, bottom, step = 56, 372, 36
	var c canvas
	for i, layer := range layers {
		x, y := 24+22*i, top+step*i
		c.box(x, y, width-2*x, bottom-y-10*i, layer.color)
		c.text(x+14, y+18, layer.color+" bold left", layer.name)
		c.text(320, y+18, layer.color+" left", layer.purpose)
	}
	c.label(width/2, top+step*len(layers)+20, plain, "one call to one server")
	return c.svg("A request passes the layers from the outside to the inside", bottom+22)
}
