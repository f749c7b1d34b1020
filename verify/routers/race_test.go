//go:build race

package routers

const hasRaceDetector = true
