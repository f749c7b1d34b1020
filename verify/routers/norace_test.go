//go:build !race

package routers

const hasRaceDetector = false
