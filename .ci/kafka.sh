# The steps of .ci/run that test pubsub/kafka against Apache Kafka. The tests start the brokers, and
# the kernel kills those when the tests end in any way.

older_kafka=4.1.2 # before 4.2, a commit has no topic ID
newest_kafka=4.4.0

# The tests with three brokers, which need Java 17. The step long adds the newest version.
step_kafka() {
	go -C pubsub/kafka test -count=1 -skip MockCluster . -kafka39
	with_brokers $older_kafka 1x
}

search_kafka() {
	with_brokers $older_kafka 1x -long -churn 10 -ageing 10
	with_brokers $newest_kafka 1x -long -churn 10 -seed 11
}

# Only the benchmark, with more runs.
step_kafka-bench() { with_brokers $older_kafka 10x -test.run '^$'; }

# with_brokers VERSION BENCHTIME FLAG... runs the tests of realkafka, TestBrokers and the benchmark.
with_brokers() {
	local jars=$cache/kafka-$1 flags=("${@:3}")
	need_kafka "$1" "$jars"
	go -C pubsub/kafka test -c -o "$bin/realkafka" ./internal/realkafka
	if has_history; then
		build_released_consumer
		flags+=(-released "$bin/realkafka-released")
	fi
	TMPDIR=$work "$bin/realkafka" -jars "$jars" -test.v -test.parallel 20 -test.timeout 1h "${flags[@]}" bash -euc '
		go -C pubsub/kafka test -count=1 -run "^TestBrokers$" . -brokers "$BROKERS"
		go -C bench test -run "^$" -bench SlowHandlers -benchtime "$0" ./kafka -brokers "$BROKERS"' "$2"
}

# 8e4f8b9 is the only release that writes and reads commits without an origin.
build_released_consumer() {
	unpack 8e4f8b9
	rm -rf "$tree/pubsub/kafka/internal"
	cp -R pubsub/kafka/internal "$tree/pubsub/kafka"
	go -C "$tree/pubsub/kafka" test -c -tags at_8e4f8b9 -o "$bin/realkafka-released" ./internal/realkafka
}

# need_kafka VERSION FOLDER installs Java, and puts the jars of Kafka into the folder.
need_kafka() {
	local part
	need java default-jre-headless
	[ ! -d "$2" ] || return 0
	need mvn maven
	cat >"$work/pom.xml" <<-EOF
		<project>
		  <modelVersion>4.0.0</modelVersion>
		  <groupId>parley</groupId>
		  <artifactId>brokers</artifactId>
		  <version>0</version>
		  <dependencies>
		    $(maven_dependency org.apache.kafka kafka_2.13 "$1")
		    $(maven_dependency org.apache.kafka kafka-tools "$1")
		    $(maven_dependency org.slf4j slf4j-simple 1.7.36)
		  </dependencies>
		</project>
	EOF
	part=$(mktemp -d "$2.XXXXXX")
	mvn -B -q -f "$work/pom.xml" -Dmaven.repo.local="$cache/maven" -DoutputDirectory="$part" \
		org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
	mv "$part" "$2"
}

# maven_dependency GROUP ARTIFACT VERSION
maven_dependency() {
	echo "<dependency><groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version></dependency>"
}
