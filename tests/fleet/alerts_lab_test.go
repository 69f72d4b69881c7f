package fleet_test

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab"
)

// webhookBesideHub makes a webhook in the network of a lab's hub, and its Receiver.
func webhookBesideHub(t *testing.T, l *lab.Lab, h *hubProcess) *webhook {
	t.Helper()
	hook := webhookInLab(t, l)
	h.kubectl("create", "-f", receiverFile(t, "hook", "{webhook: {url: '"+hook.url+"'}}"))
	return hook
}

// webhookInLab makes a webhook at the far end of a lab's uplinks.
func webhookInLab(t *testing.T, l *lab.Lab) *webhook {
	t.Helper()
	address, err := l.World()
	noError(t, err)
	pid, err := l.WorldPID()
	noError(t, err)
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	noError(t, err)
	defer func() { _ = namespace.Close() }()
	var listener net.Listener
	var g errgroup.Group
	g.Go(func() (err error) {
		runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			listener, err = net.Listen("tcp", net.JoinHostPort(address.String(), "0"))
		}
		return err
	})
	noError(t, g.Wait())
	return newWebhook(t, listener)
}

// fillDisk fills a node's disk to a percentage.
func fillDisk(t *testing.T, n *lab.Node, percent int) (empty func()) {
	t.Helper()
	out, err := onNode(t, n, "stat", "-f", "-c", "%b %a %S", "/var")
	noError(t, err)
	var blocks, free, blockBytes int
	_, err = fmt.Sscan(out, &blocks, &free, &blockBytes)
	noError(t, err)
	_, err = onNode(t, n, "fallocate", "-l", strconv.Itoa((free-blocks*(100-percent)/100)*blockBytes), "/var/filler")
	noError(t, err)
	return func() {
		_, err := onNode(t, n, "rm", "/var/filler")
		noError(t, err)
	}
}

func awaitDiskPercent(h *hubProcess, n *lab.Node, pattern string) {
	h.t.Helper()
	eventually(h.t, 2*time.Minute, "the hub knowing how full the disk of "+n.Hostname()+" is", func() error {
		out, err := h.ask("kubectl", "get", "site", "store-1", "-o", fmt.Sprintf("jsonpath={.status.nodes[?(@.name==%q)].diskPercent}", n.Hostname()))
		if err == nil && !regexp.MustCompile("^"+pattern+"$").MatchString(out) {
			return fmt.Errorf("it says %q", out)
		}
		return err
	})
}
