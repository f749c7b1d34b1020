package realkafka

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"
)

var (
	jars     = flag.String("jars", "", "the `folder` with the jars of kafka_2.13 and kafka-tools, and their dependencies")
	released = flag.String("released", "", "these tests as a `program` that is built with an earlier release")
	long     = flag.Bool("long", false, "also run the tests that take minutes")
)

// patience limits each wait. It is long, because the machine may be busy.
const patience = 2 * time.Minute

const controller = 0 // the brokers have the IDs 1 to 3

// servers is nil without the flag -jars. Tests that stop a broker must not be parallel.
var servers *cluster

// TestMain runs the arguments after the flags as a command, when the tests have passed. The command
// finds the addresses of the brokers in $BROKERS.
func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv(childTopic) != "" {
		runChild()
		return
	}
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) error {
	if *jars != "" {
		folder, err := os.MkdirTemp("", "kafka")
		if err != nil {
			return err
		}
		defer os.RemoveAll(folder)
		servers = &cluster{folder: folder}
		defer servers.close()
		if err := servers.open(); err != nil {
			return errors.Join(err, servers.logs())
		}
	}
	if m.Run() != 0 {
		return errors.New("tests have failed")
	}
	if servers != nil && flag.NArg() > 0 {
		cmd := command(flag.Arg(0), flag.Args()[1:]...)
		cmd.Env = append(os.Environ(), "BROKERS="+strings.Join(servers.brokers(), ","))
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			return err
		}
	}
	return goleak.Find()
}

// command returns a command that the kernel kills when the tests end in any way.
func command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func java(class string, args ...string) *exec.Cmd {
	return command("java", slices.Concat([]string{
		"-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Djava.net.preferIPv4Stack=true",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(*jars, "*"), class,
	}, args)...)
}

// end sends a signal to a process, and waits for its end.
func end(cmd *exec.Cmd, signal syscall.Signal) {
	_ = cmd.Process.Signal(signal)
	timer := time.AfterFunc(patience, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	_ = cmd.Wait()
}

// eventually reports whether a condition has become true in time.
func eventually(limit time.Duration, condition func() bool) bool {
	deadline := time.Now().Add(limit)
	for !condition() {
		if time.Now().After(deadline) {
			return false
		}
		pass(100 * time.Millisecond)
	}
	return true
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.True(t, eventually(patience, condition), "waiting until %s", what)
}

// pass lets real time pass, because the brokers have no virtual time.
func pass(d time.Duration) { <-time.After(d) }

// A cluster has the processes of Kafka, by node ID.
type cluster struct {
	folder    string
	addresses []string
	nodes     [4]*exec.Cmd // nil while a node is stopped
}

const nodeProperties = `
controller.listener.names=C
listener.security.protocol.map=C:PLAINTEXT,PLAINTEXT:PLAINTEXT
broker.session.timeout.ms=6000
broker.heartbeat.interval.ms=1000
initial.broker.registration.timeout.ms=240000
auto.create.topics.enable=false
default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
replica.lag.time.max.ms=10000
log.cleaner.dedupe.buffer.size=8388608
log.cleaner.backoff.ms=1000
log.retention.check.interval.ms=1000
log.initial.task.delay.ms=1000
log.index.size.max.bytes=65536
offsets.retention.minutes=2
offsets.retention.check.interval.ms=5000
`

func (c *cluster) brokers() []string { return c.addresses[1:] }

func (c *cluster) file(id int32, suffix string) string {
	return filepath.Join(c.folder, fmt.Sprint(id, suffix))
}

// findPorts stays below the ports of outgoing connections, which could take that of a stopped broker.
func (c *cluster) findPorts() error {
	for port := 20_000 + os.Getpid()%2000*4; port < 30_000; port++ {
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			continue
		}
		c.addresses = append(c.addresses, listener.Addr().String())
		listener.Close()
		if len(c.addresses) == len(c.nodes) {
			return nil
		}
	}
	return errors.New("too few ports are free")
}

func (c *cluster) open() error {
	if err := c.findPorts(); err != nil {
		return err
	}
	clusterID := base64.RawURLEncoding.EncodeToString([]byte(rand.Text()[:16]))
	errs := make([]error, len(c.nodes))
	var starting sync.WaitGroup
	for id := range int32(len(c.nodes)) {
		starting.Go(func() {
			if errs[id] = c.format(id, clusterID); errs[id] == nil {
				errs[id] = c.launch(id)
			}
		})
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if !eventually(2*patience, c.isReady) {
		return errors.New("the brokers have not started")
	}
	return nil
}

func (c *cluster) format(id int32, clusterID string) error {
	role, listener := "broker", "PLAINTEXT"
	if id == controller {
		role, listener = "controller", "C"
	}
	properties := fmt.Sprintf("node.id=%d\nprocess.roles=%s\nlisteners=%s://%s\nlog.dirs=%s\ncontroller.quorum.voters=%d@%s%s",
		id, role, listener, c.addresses[id], c.file(id, ".data"), controller, c.addresses[controller], nodeProperties)
	if err := os.WriteFile(c.file(id, ".properties"), []byte(properties), 0o600); err != nil {
		return err
	}
	output, err := java("kafka.tools.StorageTool", "format", "-t", clusterID, "-c", c.file(id, ".properties")).CombinedOutput()
	if err != nil {
		return fmt.Errorf("formatting node %d: %w: %s", id, err, output)
	}
	return nil
}

func (c *cluster) launch(id int32) error {
	log, err := os.Create(c.file(id, ".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := java("kafka.Kafka", c.file(id, ".properties"))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	c.nodes[id] = cmd
	return nil
}

// isReady reports whether each running broker answers and knows itself, and groups have a coordinator.
func (c *cluster) isReady() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.brokers()...))
	if err != nil {
		return false
	}
	defer client.Close()
	for id := 1; id < len(c.nodes); id++ {
		if c.nodes[id] == nil {
			continue
		}
		if _, err := client.Broker(id).Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
			return false
		}
	}
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: "any"}).RequestWith(ctx, client)
	return err == nil && found.ErrorCode == 0
}

// logs returns the ends of the logs of all nodes.
func (c *cluster) logs() error {
	var errs []error
	for id := range int32(len(c.nodes)) {
		log, _ := os.ReadFile(c.file(id, ".log"))
		errs = append(errs, fmt.Errorf("node %d: %s", id, log[max(len(log)-2000, 0):]))
	}
	return errors.Join(errs...)
}

// stop ends a broker. It runs again after the test at the latest.
func (c *cluster) stop(t *testing.T, id int32, signal syscall.Signal) {
	end(c.nodes[id], signal)
	c.nodes[id] = nil
	t.Cleanup(func() { c.start(t, id) })
}

func (c *cluster) start(t *testing.T, id int32) {
	if c.nodes[id] != nil {
		return
	}
	require.NoError(t, c.launch(id))
	if !eventually(2*patience, c.isReady) {
		t.Fatalf("broker %d has not started: %v", id, c.logs())
	}
}

func (c *cluster) close() {
	for _, node := range c.nodes {
		if node != nil {
			end(node, syscall.SIGKILL)
		}
	}
}
