# The race detector, for .ci/run.
#
# In Go 1.26, all timers of a synctest bubble share one state of the race detector. If two goroutines
# each find a timer that is already due, such as a ticker after a slow round, both use that state at
# once, and the test crashes in ThreadSanitizer (compare golang/go#78156). So these timers get the
# state of their processor, as timers outside a bubble do. GOMAXPROCS=1 would also prevent the crash,
# but would hide some races.

race_overlay=$work/race-overlay.json
race=(-race -overlay "$race_overlay") # the flags for go test

# write_race_overlay changes nothing in other versions of Go, or in a toolchain in the module cache,
# for which the go command allows no overlay.
write_race_overlay() {
	local source
	source=$(go env GOROOT)/src/runtime/time.go
	echo '{}' >"$race_overlay"
	[[ $(go env GOVERSION) = go1.26* && $source != "$(go env GOMODCACHE)"/* ]] || return 0
	sed -e '/^func (t \*timer) unlockAndRun(/,/^}/ {
		s/^func .*/& useProcessor := bubble == nil || t.ts == nil/
		s/if bubble == nil {/if useProcessor {/
	}' "$source" >"$work/race-time.go"
	printf '{"Replace":{"%s":"%s"}}' "$source" "$work/race-time.go" >"$race_overlay"
}

write_race_overlay
