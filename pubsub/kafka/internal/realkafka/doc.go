// Package realkafka tests package kafka against Apache Kafka. The tests start a controller and three
// brokers on loopback, and kill and restart the brokers. They need Linux, Java and the flag -jars,
// and are skipped without that flag. The step kafka of .ci/run installs and runs everything.
//
// The tests use only the exported names of package kafka, so they also compile with earlier releases.
package realkafka
