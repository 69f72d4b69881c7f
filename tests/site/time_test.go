package site_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/clock"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const day = 24 * time.Hour

// Three servers and an agent run for 370 days, longer than any certificate that they began with is good for. No process ends, and nobody helps.
func TestAYearWithoutARestart(t *testing.T) {
	tier.Soak(t, 15*time.Minute)
	s := newShop(t, 4, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	servers, agent := all[:3], all[3]
	must(t, agent.Configure(func(c *lab.Config) { c.Role = "agent" }))
	s.start(t, all...)
	s.awaitReady(t, 120*time.Second, all...)
	apply(t, servers[0], deployment("web", 4))
	awaitPods(t, 60*time.Second, servers[0], "web", 4, all...)
	till := openTill(t, s.site, netip.Addr{}, all...)
	containers := func() string {
		return on(t, servers[0], "atoll", "kubectl", "get", "pods", "-l", "app=web", "--sort-by=.metadata.name", "-o", "jsonpath={.items[*].status.containerStatuses[0].containerID}")
	}
	processes, began := processesOf(t, all), containers()
	const steps, year = 13, 370 * day // each less than a month, which would be a clock that was wrong
	if end := servedUntil(t, servers[0]); time.Until(end) > year {
		t.Fatalf("the first certificate is good until %s: this test could not fail", end)
	}
	for step := 1; step <= steps; step++ {
		shiftClocks(t, year*time.Duration(step)/steps, all...)
		sleep(t, 63*time.Second) // a box looks at its clock once a minute
	}
	for _, n := range all {
		hangUp(t, n)
	}

	for _, n := range servers {
		if end := servedUntil(t, n); time.Until(end) < year+100*day {
			t.Errorf("the certificate of %s is good until %s", n.Name(), end)
		}
		apply(t, n, deployment("from-"+n.Hostname(), 0))
	}
	apply(t, servers[0], deployment("new", 4))
	awaitPods(t, 90*time.Second, servers[0], "new", 4, all...)
	for _, n := range all {
		for _, server := range servers {
			eventually(t, 30*time.Second, server.Name()+" reaching the kubelet of "+n.Name(), func(ctx context.Context) error {
				_, err := server.Exec(ctx, "atoll", "kubectl", "get", "--raw", "/api/v1/nodes/"+n.Hostname()+"/proxy/healthz")
				return err
			})
		}
		eventually(t, 90*time.Second, "the use of "+n.Name(), func(ctx context.Context) error {
			_, err := servers[0].Exec(ctx, "atoll", "kubectl", "top", "node", n.Hostname())
			return err
		})
		awaitWell(t, 60*time.Second, n)
	}
	till.expect(t, all...)
	if now := processesOf(t, all); !slices.Equal(now, processes) {
		t.Errorf("the processes were %v and are %v", processes, now)
	}
	if now := containers(); now != began {
		t.Errorf("the containers were %s and are %s", began, now)
	}
}

// Boxes whose clocks are far off say so, harm nobody, and are well once the clock is right. The lab lets no box set its clock, so the test does
// that when the box has tried to.
func TestWrongClocks(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := newShop(t, 3, lab.Options{Images: []string{}})
	all := s.site.Nodes()
	n1, n2, n3 := all[0], all[1], all[2]
	putRight := func(t *testing.T, boxes ...*lab.Node) {
		t.Helper()
		shiftClocks(t, 0, boxes...)
		for _, n := range all {
			awaitWell(t, 150*time.Second, n)
		}
		s.awaitReady(t, 90*time.Second, all...)
		s.awaitVoters(t, 60*time.Second, n1, "n1", "n2", "n3")
	}
	steps := []struct {
		name string
		do   func(t *testing.T)
	}{
		{"one of three blank boxes begins in 1970", func(t *testing.T) {
			s.start(t, n1, n2)
			s.boot(t, -time.Since(time.Unix(0, 0))+time.Hour, n3)
			wantStatus(t, 60*time.Second, n3, "years and cannot be set")
			s.awaitReady(t, 120*time.Second, n1, n2)
			putRight(t, n3)
		}},
		{"a server comes back in 2099", func(t *testing.T) {
			s.boot(t, time.Until(time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)), n3)
			wantStatus(t, 60*time.Second, n3, "years and cannot be set")
			sleep(t, 30*time.Second) // until it has gone on without anybody's help
			apply(t, n1, deployment("meanwhile", 0))
			putRight(t, n3)
		}},
		{"a clock that began in local time is set back by hours", func(t *testing.T) {
			s.boot(t, 9*time.Hour, n3)
			eventually(t, 90*time.Second, "its API server", func(ctx context.Context) error { return ownAPI(ctx, n3, "get", "--raw", "/readyz") })
			shiftClocks(t, 0, n3)
			hangUp(t, n3)
			// An API server learns of roles, and of much else, by calling itself.
			on(t, n1, "atoll", "kubectl", "create", "clusterrolebinding", "clerk", "--clusterrole=view", "--user=clerk")
			eventually(t, 150*time.Second, "its API server knowing of a new role", func(ctx context.Context) error {
				return ownAPI(ctx, n3, "auth", "can-i", "list", "pods", "--as=clerk")
			})
			putRight(t, n3)
		}},
		{"all three agree, and the router's NTP server knows better", func(t *testing.T) {
			startChrony(t, s.site)
			s.boot(t, -3*day-90*time.Minute, all...)
			for _, n := range all {
				wantStatus(t, 90*time.Second, n, "the clock is off by 3d1h and cannot be set")
			}
			putRight(t, all...)
		}},
	}
	for _, step := range steps {
		if !t.Run(step.name, step.do) {
			return
		}
	}
}

// boot switches boxes off and on again with a wrong clock. They hear of nobody's time before it is wrong.
func (s *shop) boot(t *testing.T, off time.Duration, boxes ...*lab.Node) {
	t.Helper()
	must(t, s.lab.Kill(within(t, 60*time.Second, "the power cut"), boxes...))
	for _, n := range boxes {
		must(t, n.PowerOn(within(t, 30*time.Second, "power")))
		must(t, n.CutLAN())
		must(t, n.CutWAN())
		s.start(t, n)
		shiftClocks(t, off, n)
	}
	for _, n := range boxes {
		must(t, errors.Join(n.HealLAN(), n.HealWAN()))
	}
}

// ownAPI runs kubectl against the API server of this very box, whose kubeconfig would lead to another one if it were not well.
func ownAPI(ctx context.Context, n *lab.Node, args ...string) error {
	_, err := n.Exec(ctx, append([]string{"atoll", "kubectl", "--server", lab.OwnServer, "--tls-server-name", "kubernetes"}, args...)...)
	return err
}

func shiftClocks(t *testing.T, d time.Duration, boxes ...*lab.Node) {
	t.Helper()
	for _, n := range boxes {
		err := n.ShiftClock(within(t, 10*time.Second, "the jump"), d)
		if errors.Is(err, clock.ErrMachine) {
			t.Skip(err)
		}
		must(t, err)
	}
}

// awaitWell waits until a box knows of no problem but what it notes of the lab's machine.
func awaitWell(t *testing.T, d time.Duration, n *lab.Node) {
	t.Helper()
	eventually(t, d, n.Name()+" being well", func(ctx context.Context) error {
		r, err := report(ctx, n)
		matters := func(p status.Problem) bool { return p.Severity != status.Note || strings.Contains(p.Text, "clock") }
		if err == nil && (!r.Healthy || slices.ContainsFunc(r.Problems, matters)) {
			err = fmt.Errorf("%s: %+v", r.Summary, r.Problems)
		}
		return err
	})
}

func processesOf(t *testing.T, boxes []*lab.Node) (pids []int) {
	t.Helper()
	for _, n := range boxes {
		state, err := n.Status(within(t, 10*time.Second, "the state of "+n.Name()))
		must(t, err)
		pids = append(pids, state.PID)
	}
	return pids
}

// servedUntil is the end of the certificate that the API server of a box shows.
func servedUntil(t *testing.T, n *lab.Node) time.Time {
	t.Helper()
	ctx := within(t, 20*time.Second, "the certificate of "+n.Name())
	conn, err := n.Dial(ctx, "tcp", strings.TrimPrefix(lab.OwnServer, "https://"))
	must(t, err)
	defer conn.Close()
	secure := tls.Client(conn, &tls.Config{ServerName: "kubernetes", InsecureSkipVerify: true}) //nolint:gosec // it is only looked at
	must(t, secure.HandshakeContext(ctx))
	return secure.ConnectionState().PeerCertificates[0].NotAfter
}

// hangUp ends all TCP connections of a box, also those to itself: certificates are looked at only when one is made.
func hangUp(t *testing.T, n *lab.Node) {
	t.Helper()
	out, err := inNetworkOf(t, processesOf(t, []*lab.Node{n})[0], "ss", "--kill", "--tcp", "--no-header", "state", "established").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "127.0.0.1:") {
		t.Fatalf("no connection of %s was ended (it takes a kernel with CONFIG_INET_DIAG_DESTROY): %v: %s", n.Name(), err, out)
	}
}

// startChrony runs Debian's NTP server on the router of a site, with the time of this machine. It is not installed, which would put it in the
// place of this machine's time service, and may not touch the clock.
func startChrony(t *testing.T, site *lab.Site) {
	t.Helper()
	dir := t.TempDir()
	get := exec.CommandContext(t.Context(), "sh", "-c", "apt-get download chrony && dpkg -x chrony_*.deb .")
	get.Dir = dir
	if out, err := get.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	router, err := site.RouterPID()
	must(t, err)
	chrony := inNetworkOf(t, router, "setpriv", "--bounding-set=-sys_time", filepath.Join(dir, "usr/sbin/chronyd"), "-x", "-d", "-u", "root",
		"local stratum 3", "allow", "cmdport 0", "bindcmdaddress /", "pidfile "+filepath.Join(dir, "pid"))
	chrony.Stderr = t.Output()
	chrony.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, chrony.Start())
	t.Cleanup(func() { _ = chrony.Wait() }) // it is killed as the test ends
}
