// Package behaviour finds the situations in which a program does worse than with a release.
//
// Its tests draw situations from seeds, run them, and print what each one has cost. They assert
// nothing, because the release is the oracle: .ci/run builds them against a release and against
// the checkout, and the command in the folder compare reports where the checkout is worse.
//
//	.ci/run behaviour                  all situations, against the last release
//	.ci/run behaviour main             against a later commit
//	ONLY='^lb/' .ci/run behaviour      the families that match
//	BEHAVIOUR_SEED=582 BEHAVIOUR_SEEDS=1 ONLY='^lb/http$' .ci/run behaviour
//	NEW=main .ci/run behaviour main~5
//
// NEW names a commit that takes the place of the checkout. No trades are accepted then. ALL=1
// prints every situation that is worse, instead of three for each measure.
//
// # Adding situations
//
// A family is one kind of program, with ranges for its settings, its load and its faults. Add a
// kind of situation, and draw its numbers from both sides of each limit. Add the opposite case,
// too: all servers down as well as one, a fast peer as well as a slow one. The description of a
// situation must depend on its seed alone.
//
// A measure is a cost that a user would notice, so lower is better. Its name selects the amount
// by which it may grow unnoticed:
//
//	crashed, stuck, or with wrong, lost or twice in it   20%, so zero must stay zero
//	alloc_kb                                             50% and 512 KiB
//	ending in _ms                                        25% and 5 ms
//	ending in _pct                                       10% and 3 points
//	all others                                           20% and 3
//
// The code must compile against the last release and the checkout. Put what differs between them into
// files with the build tag at_COMMIT, such as at_73db2e1, which is set for the tree of that commit.
//
// # Accepted trades
//
// A loss is accepted only if the maintainers have agreed to it. The files in the folder trades list
// the losses that were accepted since the last release, with an empty line between two of them:
//
//	# Ejecting every backend that refuses connections has a price.
//	trade: Quick rolling restarts
//	against: 73db2e1
//	family: lb/http
//	measures: peak_load_pct failed
//	situations: rolling restart.*RoundRobin
//	gain: backends that stay down get hardly any calls
//
// The field trade is a name, which several entries can share. The field against names the release
// that does better, and situations is a regular expression for the description. The trade hides only
// those measures in those situations. A cost that a user can notice also gets a line in the
// changelog, or on the page of its subject if hardly any user meets it.
package behaviour
