//go:build !race

package kv

const buildFlags = "-race=false"
