# How .ci/run runs its steps, and reports their results.

results=$work/results # a row of the table for each step that has ended
background=           # the process group of source_steps
touch "$results"

# run_step NAME [COMMAND...] runs the command, or else the step, and records its result and its time.
# It succeeds even if the step fails. Never call it in a condition, or before && or ||: there, bash
# ignores set -e, so that only the last command of a step could fail it.
run_step() {
	local name=$1 skip_mark=$work/skipped-$1 result=passed seconds processor TIMEFORMAT='%0R %P'
	shift
	printf '\n=== %s\n' "$name"
	set +e
	# Without the outer subshell, the time would include background steps that end meanwhile.
	(time until_first_failure "${@:-step_$name}" 2>&3) 3>&2 2>"$work/time-$name"
	[ $? = 0 ] || result=FAILED
	set -e
	if [ $result = passed ] && [ -f "$skip_mark" ]; then result=skipped; fi
	read -r seconds processor < <(tail -n 1 "$work/time-$name") || true # a killed step has no time
	print_row "$name" "$result" "$seconds" "${processor%[.,]*}%" >>"$results"
	echo "--- $name: $result after $seconds s"
}

until_first_failure() (
	set -e
	"$@"
)

# skip REASON says that the running step leaves out all or a part of its work. Unless the step fails,
# its result is "skipped".
skip() {
	echo "SKIPPED: $1"
	[ -z "${skip_mark:-}" ] || touch "$skip_mark"
}

print_row() { printf '%-18s %-7s %7s %10s\n' "$@"; }

failed_steps() { awk '$2 != "passed" && $2 != "skipped" { print $1 }' "$results" | paste -sd ' '; }

# end_run prints the table, and exits with 1 if a step has failed.
end_run() {
	printf '\n=== results\n'
	print_row step result seconds processor
	cat "$results"
	if [ -n "$(failed_steps)" ]; then
		printf '\nFAILED after %d s: %s\n' "$SECONDS" "$(failed_steps)"
		exit 1
	fi
	printf '\npassed in %d s\n' "$SECONDS"
	exit 0
}

end_run_if_failed() {
	[ -n "$(failed_steps)" ] || return 0
	printf '\nNo further step runs until these pass: %s\n' "$(failed_steps)"
	end_run
}

# start_source_steps runs them with the lowest priority, in a process group of their own.
start_source_steps() {
	set -m
	(
		trap 'touch "$work/source-ended"' EXIT
		chrt --idle -p 0 $BASHPID 2>/dev/null || renice -n 19 -p $BASHPID >/dev/null || true # nice alone delays servers
		for name in "${source_steps[@]}"; do run_step "$name"; done
	) </dev/null >"$work/source-log" 2>&1 &
	background=$!
	set +m
}

# finish_source_steps waits for them, and prints their output. If their process was killed, each step
# without a result has failed.
finish_source_steps() {
	local name
	[ -n "$background" ] || return 0
	wait "$background" || true
	background=
	cat "$work/source-log"
	for name in "${source_steps[@]}"; do
		grep -q "^$name " "$results" || print_row "$name" FAILED - - >>"$results"
	done
}

# stop_source_steps is for a run that is interrupted.
stop_source_steps() {
	[ -n "$background" ] || return 0
	kill -- "-$background" 2>/dev/null || true
	wait "$background" || true
}
