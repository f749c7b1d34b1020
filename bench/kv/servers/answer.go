package servers

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// answerVariable tells a process of this test program to run a server that only answers. Its value
// is the address.
const answerVariable = "BENCH_ANSWER_SERVER"

// StartAnswering runs count servers that read the commands of Redis, and answer each with a constant.
func StartAnswering(b *testing.B, _ string, count int) Cluster {
	addresses := freeAddresses(b, count)
	c := Cluster{Connect: func(b *testing.B, server int) Connection { return dialRedis(b, addresses[server]) }}
	for _, address := range addresses {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), answerVariable+"="+address)
		c.processes = append(c.processes, start(b, cmd))
		untilListening(b, address)
	}
	return c
}

// runAnswering answers until standard input is closed.
func runAnswering(address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go answer(conn)
		}
	}()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// answer serves one client. A command of two words is a GET, and any other one is a SET.
func answer(conn net.Conn) {
	defer conn.Close()
	commands := bufio.NewReader(conn)
	for {
		words, err := skipCommand(commands)
		if err != nil {
			return
		}
		reply := "+OK\r\n"
		if words == 2 {
			reply = "$16\r\nvvvvvvvvvvvvvvvv\r\n"
		}
		if _, err := io.WriteString(conn, reply); err != nil {
			return
		}
	}
}

// skipCommand reads an array of strings, and returns its length.
func skipCommand(r *bufio.Reader) (words int, err error) {
	words, err = readLength(r)
	if err != nil {
		return 0, err
	}
	for range words {
		length, err := readLength(r)
		if err != nil {
			return 0, err
		}
		if _, err := r.Discard(length + len("\r\n")); err != nil {
			return 0, err
		}
	}
	return words, nil
}

// readLength reads the line with which an array or a string begins.
func readLength(r *bufio.Reader) (int, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(line[1:])))
}
