# Other systems, processors and versions of Go, for .ci/run.
#
# Wine has the names, share modes and error numbers of Windows, but the file system and the TCP of Linux.
# qemu calculates as arm64 does, but has the memory order of its host.

# The checks of go vet for Windows, macOS and 32 bits. The workspace of the examples has the library
# and all adapters whose code depends on the platform.
step_platforms() {
	local platform analyze
	analyze=$(tool analyze)
	for platform in windows/amd64 darwin/arm64; do
		GOOS=${platform%/*} GOARCH=${platform#*/} with_more_memory in_each examples "$analyze" work
		echo "ok $platform"
	done
	GOOS=linux GOARCH=386 with_more_memory in_each quorum/bolt "$analyze" work
	echo "ok linux/386"
}

# The tests of the packages that touch files, under Wine.
step_windows() {
	can_run_wine || return 0
	start_wine
	test_under_wine ./raft/wal ./pubsub ./server ./cmd/parley ./pubsub/internal/store ./internal/{disk,machine,segment,testkit/faultdisk}
	stop_wine
}

# The whole library, examples/cap and the demo of kv, under Wine.
step_windows-all() {
	can_run_wine || return 0
	start_wine
	test_under_wine -timeout 1h ./...
	windows_go -C examples run -overlay "$wine_overlay" -exec "$wine" ./cap
	windows_go -C examples run -overlay "$wine_overlay" -exec "$wine" ./kv demo
	stop_wine
}

# The tests of stored formats, and of hashes and seeds that must be the same on all machines.
step_arm64() {
	local tests='Golden|(Is|Are)Frozen|OfRelease|SubsetsAreStable|SameRunInEveryBuild' packages
	need qemu-aarch64 --no-install-recommends qemu-user
	packages=$(go list -f '{{.Dir}}' ./... | while read -r folder; do
		if grep -qsE "^func Test\w*($tests)" "$folder"/*_test.go; then echo "$folder"; fi
	done)
	GOARCH=arm64 go test -count=1 -exec qemu-aarch64 -run "$tests" $packages
}

# The tests of the library with the version of its go.mod. OLDEST_GO is the go command of that version.
step_oldest-go() {
	local wanted found
	wanted=go$(go list -m -f '{{.GoVersion}}' | cut -d . -f 1,2)
	if [ -z "${OLDEST_GO:-}" ]; then
		echo "set OLDEST_GO to the path of the go command of $wanted, for example from go.dev/dl or conda-forge"
		return 1
	fi
	(
		unset GOROOT
		export GOTOOLCHAIN=local
		found=$("$OLDEST_GO" env GOVERSION)
		[[ $found = "$wanted".* ]] || { echo "OLDEST_GO is $found, but this step needs $wanted"; exit 1; }
		echo "$found"
		"$OLDEST_GO" test -count=1 ./... # tests that call the go command get the same one
	)
}

newest_go=go1.27.3 # the go command downloads it

# The step test and verify/roundtrippers with that version.
step_newest-go() {
	GOTOOLCHAIN=$newest_go with_more_memory step_test
	GOTOOLCHAIN=$newest_go go -C verify test -count=1 ./roundtrippers # its oracle is net/http, which changes
}

# The adapters, the examples and the data of the releases with that version.
step_newest-go-all() {
	local race=() # .ci/race.sh cannot repair the race detector of a downloaded toolchain
	GOTOOLCHAIN=$newest_go step_adapters
	GOTOOLCHAIN=$newest_go go -C pubsub/jetstream test -count=1 -parallel 8 -short ./...
	GOTOOLCHAIN=$newest_go step_examples
	read_data_with $newest_go
}

wine=/usr/lib/wine/wine64
wineserver=/usr/lib/wine/wineserver
wine_prefix=$work/wine # the drive C: and the registry
wine_overlay=$work/wine-overlay.json
wine_goroot=$work/wine-goroot

# What Wine cannot run. A test that Windows cannot run skips itself.
not_under_wine=(
	# Go cannot open UDP sockets under Wine 8.
	TestTheAdvertisedAddressHasAHost
	# Wine 8 has no Unix sockets.
	TestNodesOnUnixSockets
	# It needs a handshake to be faster than 64 other connections, and Wine passes all calls on sockets
	# through one server process.
	TestSilentConnectionsDoNotKeepNodesOut
	# These call the go command, and Wine has none.
	TestPackagesImportOnlyLowerLayers
	TestDependenciesAreTheChosenOnes
	TestTheCoresOfQuorumHaveNoLocks
	TestCoresArePure
	TestRaftDriverStaysInParts
)

can_run_wine() {
	[ "$(uname -m)" = x86_64 ] || { skip "the tests under Wine need an amd64 processor"; return 1; }
}

# windows_go ARGUMENT... is the go command for Windows, with the toolchain that the overlay names.
windows_go() { GOOS=windows GOROOT=$wine_goroot GOTOOLCHAIN=local "$wine_goroot/bin/go" "$@"; }

# test_under_wine ARGUMENT... is like go test.
test_under_wine() {
	local skip
	skip=$(IFS='|' && echo "${not_under_wine[*]}")
	windows_go test -count=1 -overlay "$wine_overlay" -exec "$wine" -skip "^($skip)\$" "$@"
}

# start_wine starts a server that stays until stop_wine. Otherwise each test program would start
# the services of Wine, and they would keep its output open.
start_wine() {
	# Without the preloader, a start fails whenever the heap gets an address that Windows reserves.
	need $wine-preloader --no-install-recommends wine wine64 wine64-preloader
	export WINEPREFIX=$wine_prefix WINEARCH=win64 WINEDEBUG=-all
	export WINEDLLOVERRIDES='mscoree=;mshtml=;winemenubuilder.exe=' # no Mono, no Gecko, no menu entries
	mkdir -p "$wine_prefix"
	{ $wineserver -p && $wine wineboot -i; } </dev/null >"$work/wine-log" 2>&1 || { cat "$work/wine-log"; return 1; }
	add_process_prng
	write_wine_overlay
}

# stop_wine ends only the programs of this run.
stop_wine() {
	[ -d "$wine_prefix" ] || return 0
	WINEPREFIX=$wine_prefix $wineserver -k || true # fails if no server runs
	WINEPREFIX=$wine_prefix $wineserver -w
	rm -rf "$wine_prefix"
}

# Go needs the function ProcessPrng, which Wine 8 lacks. This library only forwards the call.
add_process_prng() {
	local library=$wine_prefix/drive_c/windows/system32/bcryptprimitives.dll
	[ ! -f "$library" ] || return 0
	need ld binutils
	printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$work/prng.def"
	ld -m i386pep --shared -e 0 -o "$library" "$work/prng.def"
}

# Under Wine 8, os.RemoveAll and so t.TempDir work only if Go deletes files as on older versions of
# Windows. The overlay sets an internal variable for that in os/signal, which every test imports.
# The go command allows no overlay in the module cache, where it may have put the toolchain. So the
# toolchain gets a second name.
write_wine_overlay() {
	ln -sfn "$(go -C examples env GOROOT)" "$wine_goroot"
	cat >"$work/wine.go" <<-'END'
		package signal

		import "internal/syscall/windows"

		func init() { windows.TestDeleteatFallback = true }
	END
	printf '{"Replace":{"%s":"%s"}}' "$wine_goroot/src/os/signal/wine.go" "$work/wine.go" >"$wine_overlay"
}
