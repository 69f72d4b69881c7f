package fleet_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// regionHub is a regional hub whose line to the parent can be cut.
type regionHub struct {
	*hubProcess
	name string
	// cuts is odd during a cut. A connection carries data only while it has the value with which the connection began.
	cuts atomic.Int64
}

// addRegion starts a hub as a region of parent, in the parent's network.
func addRegion(parent *hubProcess, name, address string, flags ...string) *regionHub {
	t := parent.t
	t.Helper()
	r := &regionHub{name: name}
	token := write(t, parent.atoll("fleet", "hub", "add", name))
	r.hubProcess = newHub(t, address, append(flags, "--parent", "https://"+r.openLine(parent), "--parent-token-file", token)...)
	r.in, r.binary = parent.in, parent.binary
	r.start()
	parent.awaitOutput(`(?m)^`+name+` +\d+ +Connected`, "fleet", "hub", "list")
	return r
}

func (r *regionHub) cut()  { r.cuts.Add(1) }
func (r *regionHub) heal() { r.cuts.Add(1) }

// openLine returns an address that leads to the parent. A cut drops the data and closes nothing, as a real one does.
func (r *regionHub) openLine(parent *hubProcess) string {
	t := parent.t
	host, _, err := net.SplitHostPort(parent.address)
	noError(t, err)
	netns, dial := "", func() (net.Conn, error) { return net.Dial("tcp", parent.address) }
	if len(parent.in) > 0 {
		netns = strings.TrimPrefix(parent.in[1], "--net=")
		dial = func() (net.Conn, error) { return dialIn(netns, parent.address) }
	}
	listener := listenInNetwork(t, netns, net.JoinHostPort(host, "0"))
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go r.carry(near, dial)
		}
	}()
	return listener.Addr().String()
}

func (r *regionHub) carry(near net.Conn, dial func() (net.Conn, error)) {
	defer func() { _ = near.Close() }()
	far, err := dial()
	if err != nil {
		return
	}
	defer func() { _ = far.Close() }()
	began := r.cuts.Load()
	forward := func(to, from net.Conn) {
		buffer := make([]byte, 32<<10)
		for {
			n, err := from.Read(buffer)
			switch now := r.cuts.Load(); {
			case now%2 == 1 && err == nil:
				continue
			case now != began || err != nil: // data has been lost, or one end has left
				err = io.EOF
			default:
				_, err = to.Write(buffer[:n])
			}
			if err != nil {
				_, _ = to.Close(), from.Close()
				return
			}
		}
	}
	go forward(far, near)
	forward(near, far)
}

// listenInNetwork listens in a network namespace, or in the test's own if netns is empty.
func listenInNetwork(t *testing.T, netns, address string) (listener net.Listener) {
	var g errgroup.Group
	g.Go(func() (err error) {
		if netns != "" {
			runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
			namespace, err := os.Open(netns)
			if err != nil {
				return err
			}
			defer func() { _ = namespace.Close() }()
			if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
				return err
			}
		}
		listener, err = net.Listen("tcp", address)
		return err
	})
	noError(t, g.Wait())
	t.Cleanup(func() { _ = listener.Close() })
	return listener
}

// awaitOutput repeats a command until it prints a match, and logs that output.
func (h *hubProcess) awaitOutput(pattern string, args ...string) (out string) {
	h.t.Helper()
	eventually(h.t, 150*time.Second, "atoll "+strings.Join(args, " ")+" printing "+pattern, func() (err error) {
		if out, err = h.ask(args...); err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			err = fmt.Errorf("it prints\n%s", out)
		}
		if err != nil {
			time.Sleep(time.Second) // three hubs share the machine with these commands
		}
		return err
	})
	h.t.Logf("$ atoll %s\n%s", strings.Join(args, " "), out)
	return out
}

// expectOutput runs a command once. What it prints must match, whether it fails or not.
func (h *hubProcess) expectOutput(fails bool, pattern string, args ...string) {
	h.t.Helper()
	out, errs, err := h.try(args...)
	h.t.Logf("$ atoll %s\n%s%s", strings.Join(args, " "), out, errs)
	if (err != nil) != fails || !regexp.MustCompile(pattern).MatchString(out+errs) {
		h.t.Errorf("the command ends with %v; want a failure: %t, and %s", err, fails, pattern)
	}
}

// awaitRegionSites waits until the parent shows so many sites of a region connected and on a release.
func awaitRegionSites(parent *hubProcess, region, release string, count int) {
	parent.t.Helper()
	parent.awaitOutput(fmt.Sprintf(`^(Connected=%s ?){%d}$`, release, count), "kubectl", "get", "sites", "-l", "fleet.atoll.dev/region="+region,
		"-o", `jsonpath={range .items[*]}{.status.phase}={.status.current} {end}`)
}
