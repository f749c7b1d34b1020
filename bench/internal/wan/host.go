//go:build linux

package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// A Host is a network namespace with a loopback device and one other address.
type Host struct {
	Name string
	IP   netip.Addr

	namespace, device *os.File
}

// setup has the commands of ip for a new host. They choose CUBIC, whatever the default of the machine is.
const setup = `link set lo up
link set wan mtu %d txqueuelen 10000 up
address add %s/32 dev wan
route add 10.26.0.0/24 dev wan congctl cubic
`

func newHost(index int) (*Host, error) {
	h := &Host{Name: fmt.Sprint("node-", index), IP: netip.AddrFrom4([4]byte{10, 26, 0, byte(index + 1)})}
	if err := h.create(); err != nil {
		_ = h.close() // fails for the files that were not opened
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	return h, nil
}

func (h *Host) create() error {
	leave, err := moveThread(func() error { return unix.Unshare(unix.CLONE_NEWNET) })
	if err != nil {
		return err
	}
	defer leave()
	if h.namespace, err = openNamespace(); err != nil {
		return err
	}
	if h.device, err = openTUN("wan"); err != nil {
		return err
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(fmt.Sprintf(setup, mtu, h.IP))
	ip.Stderr = os.Stderr
	return ip.Run()
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (h *Host) close() error { return errors.Join(h.device.Close(), h.namespace.Close()) }

// Do runs f inside the host. The sockets and processes that f creates stay there, but goroutines that it
// starts run outside.
func (h *Host) Do(f func() error) error {
	leave, err := moveThread(h.enter)
	if err != nil {
		return err
	}
	defer leave()
	return f()
}

func (h *Host) enter() error { return setNamespace(h.namespace) }

// Dial connects from the host to a numeric address. It leaves the namespace as soon as it has a socket,
// so that a dial that waits does not hold a thread.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	leave, err := moveThread(h.enter)
	if err != nil {
		return nil, err
	}
	defer leave()
	sockets := 0
	dialer := net.Dialer{Control: func(string, string, syscall.RawConn) error {
		leave()
		if sockets++; sockets > 1 {
			return errors.New("a second attempt would run outside of the host")
		}
		return nil
	}}
	return dialer.DialContext(ctx, "tcp4", address)
}

// Listen accepts connections at a numeric address of the host.
func (h *Host) Listen(address string) (listener net.Listener, err error) {
	err = h.Do(func() error {
		listener, err = net.Listen("tcp4", address)
		return err
	})
	return listener, err
}
