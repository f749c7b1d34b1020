# The steps of .ci/run that take hours. The GitHub workflow runs each of them as a job of its own.

# The race detector, other systems and processors, and the newest Go, beyond the default steps.
step_platforms-all() {
	need gcc gcc libc6-dev
	go test "${race[@]}" -count=1 -timeout 1h ./...
	test_with_32_bits ./...
	GOOS=windows go -C examples build work
	GOOS=darwin GOARCH=arm64 go -C examples build work
	step_windows-all
	step_arm64
	step_newest-go-all
}

# The tests have to find planted bugs, and have to pass correct services.
step_mutants() {
	with_more_memory go test -count=1 -timeout 1h ./raft ./raft/core ./raft/lease ./raft/table ./server ./gossip ./quorum ./ratelimit ./pubsub ./pbft/internal/core -run '^TestMutants$' -mutants
	need_spin
	with_more_memory go -C verify test -count=1 -timeout 1h ./model -run '^TestMutants$' -mutants
	with_more_memory go test -count=1 -timeout 1h ./server/servertest -skip '^TestCorrectServicesPass$' -mutants
	SIM_SEEDS=200 with_more_memory go test -count=1 -timeout 3h ./server/servertest -run '^TestCorrectServicesPass$' -mutants
}

# draw_first_seed prints SIM_SEED, or else a new seed, so that each search covers other schedules.
# The seeds up to 20,000 are left to the tests that decide about a commit.
draw_first_seed() { echo "${SIM_SEED:-$((20001 + RANDOM * 30000 + RANDOM))}"; }

# The simulations, with SIM_SEEDS seeds, by default 500, and some with more.
step_seeds() {
	local first
	first=$(draw_first_seed)
	echo "The first seed is $first. To repeat this search, run: SIM_SEED=$first .ci/run seeds"
	SIM_SEED=$first search_seeds
}

# search_seeds goes on after a failure, so that one rare seed does not hide the later searches.
search_seeds() {
	local status=0
	trap 'exit 130' INT # go test turns Ctrl-C into an ordinary failure
	SIM_SEEDS=200000 with_more_memory go test -count=1 -timeout 2h ./raft/core -run '^TestSimulation$' || status=1
	SIM_SEEDS=${SIM_SEEDS:-500} go test -count=1 -timeout 5h ./... || status=1
	SIM_SEED=$((SIM_SEED + ${SIM_SEEDS:-500})) SIM_SEEDS=1500 with_more_memory go test -count=1 -timeout 3h ./server/servertest -run '^TestServiceKeepsTheRules$' || status=1
	SIM_SEEDS=100 go -C examples test -count=1 -timeout 1h ./service -run '^TestStockSurvivesFaults$' || status=1
	SIM_SEEDS=100 go -C examples test -count=1 -timeout 1h ./hosting -run '^TestHostingSurvivesFaults$' || status=1
	SIM_SEEDS=100 go -C examples test -count=1 -timeout 1h ./kv -run '^TestSimulatedKeysExpireOnTime$' || status=1
	SIM_SEEDS=2000 go -C verify test -count=1 -timeout 2h ./regions -all || status=1
	SIM_SEEDS=2000 go -C verify test -count=1 -timeout 2h ./overload || status=1
	SIM_SEEDS=500 go -C verify test -count=1 -timeout 2h ./ordinary ./table || status=1
	go test -count=1 -timeout 1h ./pubsub -pubsub.seeds 500 || status=1
	go test -count=1 -timeout 1h ./pubsub -pubsub.seeds 500 -pubsub.syncdelay 100ms || status=1
	go test -count=1 -timeout 1h ./pubsub/internal/group -group.seeds 10000 || status=1
	SIM_SEEDS=500 go -C pubsub/kafka test -count=1 -timeout 1h . -run '^Test(Churn|NoOwner|Memory)' -backlog 1000000 || status=1
	[ $status = 0 ] || echo "A search has failed. Look for FAIL above."
	return $status
}

# Guided fuzzing, complete enumerations, large sizes, and many faults of real processes.
step_long() {
	FUZZ_GUIDED=1 FUZZRUNS=${FUZZRUNS:-200000} step_fuzz
	with_more_memory go -C verify test -count=1 -timeout 1h ./stack -all -scenarios 2000
	go -C verify test -count=1 -timeout 2h ./scale -all
	with_more_memory go -C verify test -count=1 -timeout 2h ./recovery -grid
	with_more_memory go -C verify test -count=1 -timeout 1h ./partitions -all
	need_spin
	go -C verify test -count=1 -timeout 2h -parallel 2 ./model -run '^TestLongSearches$' -long # each may take 6 GB
	need_promtool
	SIM_SEEDS=20 go -C metrics/prometheus test -count=1 -timeout 1h -run 'SlowLeaderIsNamed|SlowFollower|OneStall' .
	with_more_memory go test -count=1 -timeout 1h ./pbft/internal/core -exhaustive
	go test -count=1 -timeout 1h ./server -run AcrossRestarts -long
	go test -count=1 -timeout 1h ./raft/table -long
	go test -count=1 ./admin -run '^TestStatusOfManyGroups$' -groups 1500
	go test -count=1 ./crdt/replicate -run Enumerated -exhaustive
	go test -count=1 -timeout 1h ./gossip -run '^TestLivesOfFewReplicas$' -exhaustive
	go -C verify test -count=1 -timeout 1h ./pbft -rounds 4
	go test -count=1 -timeout 1h ./lb -run '^TestFailover' -exhaustive
	go test -count=1 -timeout 1h ./pubsub -run '^TestRefusedAppendCostsTheSame' -pubsub.backlog 1000000
	go test -count=1 -timeout 1h ./pubsub/internal/group -run '^TestNeedsBefore' -group.backlog 1000000
	go -C verify test -count=1 -timeout 1h ./pubsub -run '^TestBackupsOfALogThatIsKilled$' -backup.kills 30
	go -C pubsub/jetstream test -count=1 -timeout 1h -parallel 8 . -faults 500
	search_kafka
	need redis-server redis-server
	go -C examples test -count=1 ./kv -run AsInRedis -patterns 20000 -inline 20000
	go -C quorum/bolt test -count=1 -timeout 1h -run NoWrongBit . -bolt.step 1
	go -C verify test -count=1 -timeout 1h -run Large ./durable -large
	go -C verify test -count=1 -timeout 1h -run 'FullTable|LoneMember|DeployOfAnIndex' ./table -large
	go test -count=1 -timeout 1h ./quorum -run '^(TestTheCostOfRepairDependsOnTheDifference|TestStalenessMatchesThePaper)$' -long
	go test -count=1 -timeout 1h ./crdt/replicate -run '^TestFirstCopyCostsTheSameForEachValue$' -values 200000
	go -C verify test -count=1 -timeout 1h ./ml -run '^TestRandomKills$' -kills 5
	go -C examples test -count=1 -timeout 1h ./gateway -compare -run 'Goal(FewCalls|Servers|OneBad|Load)'
	need pg_ctlcluster postgresql
	need curl curl
	go -C verify test -count=1 -timeout 1h ./shop -long
	go -C verify test -count=1 ./databases -run 'SynchronousStandby|^TestRecipesWorkAgainAfterAFailover$' -long
}

# The table of verify/ageing at ten times the ages of its sample, and the adapters. Kafka is aged in the
# step long, which starts its brokers.
step_ageing() {
	need redis-server redis-server
	go -C verify test -count=1 -timeout 2h -v ./ageing -ageing 10
	in_each "pubsub/jetstream ratelimit/redis retry/redis quorum/pebble" go test -count=1 -timeout 1h -v -run '^TestAgeing$' . -ageing 10
}
