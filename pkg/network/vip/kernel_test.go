package vip_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/vip"
)

// The tests of this file run holders as processes, each in a network namespace, so that the kernel under them is seen to keep the
// promise when they are killed or stopped. Two switches are joined by a cable that can be pulled; a client at each looks for
// answers all the time.
//
//	box 0, client 0 - switch 0 --- cable --- switch 1 - box 1, box 2, client 1

const (
	asBox    = "ATOLL_TEST_VIP_BOX"
	asPlayer = "ATOLL_TEST_VIP_ADDRESS"
)

func TestMain(m *testing.M) {
	if path := os.Getenv(asBox); path != "" {
		if err := box(path, netip.MustParseAddr(os.Getenv(asPlayer))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// box is the process of one server: it asks the referee about leadership.
func box(referee string, addr netip.Addr) error {
	node := netip.MustParseAddr(os.Getenv("ATOLL_TEST_VIP_NODE"))
	lan := vip.OnLANOf(func() netip.Addr { return node })
	survivor := &vip.Survivor{LAN: lan, Leaderless: func() bool {
		line, _ := asked{referee}.say("leaderless")
		return line == "true\n"
	}}
	h, err := vip.New(vip.Config{Address: addr, Leadership: asked{referee}, LAN: lan, Survivor: survivor},
		slog.New(slog.NewTextHandler(os.Stderr, nil)))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _, _ = os.Stdin.Read(make([]byte, 1)); cancel() }() // the parent closes it to stop us in good order
	return h.Run(ctx, func() {})
}

type asked struct{ socket string }

func (a asked) say(word string) (string, error) {
	c, err := net.DialTimeout("unix", a.socket, time.Second)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(2 * time.Second))
	if _, err := fmt.Fprintln(c, word); err != nil {
		return "", err
	}
	return bufio.NewReader(c).ReadString('\n')
}

func (a asked) Term() (term uint64, leading bool) {
	line, err := a.say("term")
	if err == nil {
		_, _ = fmt.Sscan(line, &term, &leading)
	}
	return term, leading
}

func (a asked) Confirm(context.Context) error {
	line, err := a.say("confirm")
	if err == nil && strings.TrimSpace(line) != "yes" {
		err = errors.New("no majority")
	}
	return err
}

// referee plays the group: one leader at a time, and members that are cut off and still believe in their own term.
type referee struct {
	mu         sync.Mutex
	term       uint64
	leader     int
	stale      map[int]uint64 // cut off: the term that the member believes in
	leaderless [3]bool        // has known no leader for long
}

func (r *referee) serve(t *testing.T, id int, path string) {
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				line, _ := bufio.NewReader(c).ReadString('\n')
				r.mu.Lock()
				defer r.mu.Unlock()
				stale, cut := r.stale[id]
				switch {
				case line == "leaderless\n":
					fmt.Fprintln(c, r.leaderless[id])
				case line == "term\n" && cut:
					fmt.Fprintln(c, stale, true)
				case line == "term\n":
					fmt.Fprintln(c, r.term, r.leader == id)
				case !cut && r.leader == id:
					fmt.Fprintln(c, "yes")
				default:
					fmt.Fprintln(c, "no")
				}
			}()
		}
	}()
}

// elect makes another member the leader, as Raft would some time after the old one was lost.
func (r *referee) elect(leader int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term, r.leader = r.term+1, leader
}

func (r *referee) cutOff(id int, cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.stale, id); cut {
		r.stale[id] = r.term
	}
}

// shop is the LAN of the test.
type shop struct {
	t       *testing.T
	addr    netip.Addr
	referee *referee
	boxes   []*server
	mac     map[string]string // to names
	cable   [2]*netnstest.Namespace

	mu   sync.Mutex
	seen []sighting
}

type server struct {
	ns    *netnstest.Namespace
	node  netip.Addr
	path  string
	cmd   *exec.Cmd
	stdin interface{ Close() error }
}

type sighting struct {
	at  time.Time
	who string
}

func open(t *testing.T, subnet netip.Prefix, addr netip.Addr) *shop {
	s := &shop{t: t, addr: addr, referee: &referee{stale: map[int]uint64{}}, mac: map[string]string{}}
	s.cable = [2]*netnstest.Namespace{netnstest.New(t, "switch0"), netnstest.New(t, "switch1")}
	for _, sw := range s.cable {
		s.in(sw, func() error {
			bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
			if err := netlink.LinkAdd(bridge); err != nil {
				return err
			}
			return netlink.LinkSetUp(bridge)
		})
	}
	s.plug(s.cable[0], s.cable[1], "cable", netip.Prefix{})
	host := subnet.Addr().Next()
	for n, where := range []int{0, 1, 1} {
		host = host.Next()
		b := &server{ns: netnstest.New(t, fmt.Sprint("box", n)), node: host, path: filepath.Join(t.TempDir(), "referee")}
		s.mac[s.plug(s.cable[where], b.ns, fmt.Sprint("box", n), netip.PrefixFrom(host, subnet.Bits()))] = fmt.Sprint("box", n)
		s.referee.serve(t, n, b.path)
		s.boxes = append(s.boxes, b)
	}
	for n := range 2 {
		host = host.Next()
		ns := netnstest.New(t, fmt.Sprint("client", n))
		s.plug(s.cable[n], ns, fmt.Sprint("client", n), netip.PrefixFrom(host, subnet.Bits()))
		s.look(ns, host)
	}
	s.settle()
	return s
}

// settle waits until frames cross the cable: the kernel tells a bridge only once a second that a port has come up.
func (s *shop) settle() {
	s.t.Helper()
	other := s.boxes[1].node
	for began := time.Now(); time.Since(began) < time.Minute; {
		var found net.HardwareAddr
		s.in(s.boxes[0].ns, func() (err error) {
			found, err = vip.OnLANOf(func() netip.Addr { return s.boxes[0].node }).Probe(s.t.Context(), other, vip.Pace{Between: 10 * ms, After: 50 * ms})
			return err
		})
		if found != nil {
			return
		}
	}
	s.t.Fatal("the switches do not carry frames")
}

func (s *shop) in(ns *netnstest.Namespace, f func() error) {
	s.t.Helper()
	if err := ns.Do(f); err != nil {
		s.t.Fatalf("in %s: %v", ns.Name, err)
	}
}

// plug joins a namespace to a switch, or two switches, and returns the hardware address of the far end.
func (s *shop) plug(sw, ns *netnstest.Namespace, name string, addr netip.Prefix) (mac string) {
	var fd netns.NsHandle
	s.in(ns, func() (err error) { fd, err = netns.Get(); return err })
	defer fd.Close()
	s.in(sw, func() error {
		veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: "eth0", PeerNamespace: netlink.NsFd(fd)}
		if err := netlink.LinkAdd(veth); err != nil {
			return err
		}
		bridge, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return errors.Join(netlink.LinkSetMaster(veth, bridge), netlink.LinkSetUp(veth))
	})
	s.in(ns, func() error {
		link, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		mac = link.Attrs().HardwareAddr.String()
		if !addr.IsValid() {
			bridge, err := netlink.LinkByName("br0")
			return errors.Join(err, netlink.LinkSetMaster(link, bridge), netlink.LinkSetUp(link))
		}
		a := &netlink.Addr{IPNet: &net.IPNet{IP: addr.Addr().AsSlice(), Mask: net.CIDRMask(addr.Bits(), addr.Addr().BitLen())}}
		if addr.Addr().Is6() {
			a.Flags = unix.IFA_F_NODAD
		}
		return errors.Join(netlink.LinkSetUp(link), netlink.AddrAdd(link, a))
	})
	return mac
}

// look asks for the address every 10 ms from a client until the test ends, and notes who answers.
func (s *shop) look(ns *netnstest.Namespace, host netip.Addr) {
	var l *vip.Listener
	s.in(ns, func() (err error) {
		l, err = vip.Listen(vip.OnLANOf(func() netip.Addr { return host }), host, s.addr)
		return err
	})
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
				_ = l.Ask()
			}
		}
	})
	wg.Go(func() {
		for {
			mac, err := l.Next(time.Now().Add(50 * time.Millisecond))
			select {
			case <-done:
				return
			default:
			}
			if err == nil {
				s.mu.Lock()
				s.seen = append(s.seen, sighting{time.Now(), s.mac[mac.String()]})
				s.mu.Unlock()
			}
		}
	})
	s.t.Cleanup(func() { close(done); wg.Wait(); l.Close() })
}

func (s *shop) start(n int) {
	s.t.Helper()
	b := s.boxes[n]
	b.cmd = exec.Command("/proc/self/exe")
	b.cmd.Env = append(os.Environ(), asBox+"="+b.path, asPlayer+"="+s.addr.String(), "ATOLL_TEST_VIP_NODE="+b.node.String())
	b.cmd.Stderr = os.Stderr
	stdin, err := b.cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	b.stdin = stdin
	s.in(b.ns, b.cmd.Start)
	cmd := b.cmd
	s.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
}

func (s *shop) signal(n int, sig os.Signal) {
	s.t.Helper()
	if err := s.boxes[n].cmd.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shop) pull(out bool) {
	s.in(s.cable[0], func() error {
		link, err := netlink.LinkByName("cable")
		if err != nil {
			return err
		}
		if out {
			return netlink.LinkSetDown(link)
		}
		return netlink.LinkSetUp(link)
	})
}

// await waits until a box answers for the address and returns how long that took from since.
func (s *shop) await(n int, since time.Time) time.Duration {
	s.t.Helper()
	const within = time.Minute
	want := fmt.Sprint("box", n)
	for deadline := time.Now().Add(within); time.Now().Before(deadline); {
		s.mu.Lock()
		for _, x := range s.seen {
			if x.who == want && x.at.After(since) {
				s.mu.Unlock()
				return x.at.Sub(since)
			}
		}
		s.mu.Unlock()
		time.Sleep(10 * time.Millisecond) // looks again; the deadline is above
	}
	s.t.Fatalf("%s does not answer within %v", want, within)
	return 0
}

// check fails when two boxes answered in the same span of time: what one box said lies between two sightings of another.
func (s *shop) check() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	sort.Slice(s.seen, func(i, j int) bool { return s.seen[i].at.Before(s.seen[j].at) })
	var order []string
	for i, x := range s.seen {
		if i == 0 || s.seen[i-1].who != x.who {
			order = append(order, x.who)
		}
		if i > 0 && s.seen[i-1].who != x.who && x.at.Sub(s.seen[i-1].at) < 50*time.Millisecond {
			s.t.Errorf("%s answered %v before %s did", s.seen[i-1].who, x.at.Sub(s.seen[i-1].at), x.who)
		}
	}
	s.t.Logf("%d answers, holders in order: %v", len(s.seen), order)
	if len(order) > 12 {
		s.t.Errorf("the address went to and fro")
	}
}

// election is how long Raft needs to replace a leader that was lost; 2 s at most.
const election = 1500 * time.Millisecond

func TestRealLAN(t *testing.T) {
	for _, row := range []struct{ name, subnet, addr string }{
		{"IPv4", "192.168.77.0/24", "192.168.77.250"},
		{"IPv6", "fd00:77::/64", "fd00:77::250"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			s := open(t, netip.MustParsePrefix(row.subnet), netip.MustParseAddr(row.addr))
			for n := range s.boxes {
				s.start(n)
			}
			began := time.Now()
			s.referee.elect(0)
			t.Log("first holder after", s.await(0, began))

			began = time.Now()
			s.signal(0, unix.SIGKILL)
			_ = s.boxes[0].cmd.Wait()
			time.Sleep(election)
			s.referee.elect(1)
			t.Log("killed: moved after", s.await(1, began))
			s.start(0)

			began = time.Now()
			s.signal(1, unix.SIGSTOP)
			s.referee.cutOff(1, true)
			time.Sleep(election)
			s.referee.elect(2)
			t.Log("stopped: moved after", s.await(2, began))
			s.signal(1, unix.SIGCONT) // it still believes in its term
			time.Sleep(3 * time.Second)
			s.referee.cutOff(1, false)

			s.referee.elect(0)
			began = time.Now()
			t.Log("handed over: moved after", s.await(0, began))

			began = time.Now()
			s.pull(true)
			s.referee.cutOff(0, true)
			time.Sleep(election)
			s.referee.elect(1)
			t.Log("LAN split: moved after", s.await(1, began))
			time.Sleep(2 * time.Second)
			s.pull(false)
			s.referee.cutOff(0, false)

			_ = s.boxes[1].stdin.Close() // stopped in good order
			if err := s.boxes[1].cmd.Wait(); err != nil {
				t.Error(err)
			}
			began = time.Now()
			s.referee.elect(2)
			t.Log("stopped in good order: moved after", s.await(2, began))
			s.check()
			s.cleanOf(1)
		})
	}
}

// cleanOf checks that a box has no trace of the address.
func (s *shop) cleanOf(n int) {
	s.t.Helper()
	s.in(s.boxes[n].ns, func() error {
		addrs, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
		for _, a := range addrs {
			if got, _ := netip.AddrFromSlice(a.IP); got.Unmap() == s.addr {
				s.t.Errorf("box%d still has %s", n, s.addr)
			}
		}
		return err
	})
}

// TestInterface is about one real interface: what is put there goes by itself, a stranger is heard, own addresses are left alone.
func TestInterface(t *testing.T) {
	addr := netip.MustParseAddr("192.168.77.250")
	s := open(t, netip.MustParsePrefix("192.168.77.0/24"), addr)
	a, b := s.boxes[0], s.boxes[1]
	lan := func(n *server) *vip.Interface { return vip.OnLANOf(func() netip.Addr { return n.node }) }
	probe := func(n *server) (found net.HardwareAddr) {
		s.in(n.ns, func() (err error) {
			found, err = lan(n).Probe(t.Context(), addr, vip.Pace{Between: 20 * ms, After: 100 * ms})
			return err
		})
		return found
	}
	if got := probe(a); got != nil {
		t.Fatalf("answered by %s before anybody had it", got)
	}
	ask := func(n *server) (answers bool) {
		s.in(n.ns, func() (err error) {
			answers, err = lan(n).Ask(t.Context(), addr, vip.Pace{Between: 20 * ms, After: 100 * ms})
			return err
		})
		return answers
	}
	var both sync.WaitGroup
	for _, n := range []*server{a, b} { // a question of another is no answer
		both.Go(func() {
			if ask(n) {
				t.Error("a machine that nobody has answers")
			}
		})
	}
	both.Wait()
	s.in(b.ns, func() error { return lan(b).Put(addr, time.Hour) })
	if !ask(a) {
		t.Error("the machine that has the address does not answer")
	}
	if got := probe(a); s.mac[got.String()] != "box1" {
		t.Fatalf("answered by %q, of %v", got, s.mac)
	}
	put := time.Now()
	s.in(b.ns, func() error { return lan(b).Put(addr, time.Second) })
	s.in(b.ns, func() error {
		addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
		for _, a := range addrs {
			if a.IP.Equal(addr.AsSlice()) && a.ValidLft > 1 {
				t.Errorf("the kernel keeps the address for %d s, want 1", a.ValidLft)
			}
		}
		return err
	})
	for probe(a) != nil {
		if time.Since(put) > 30*time.Second {
			t.Fatal("the kernel keeps an address that nobody renews")
		}
	}
	if took := time.Since(put); took < 900*ms {
		t.Errorf("the kernel removed it after %v", took)
	}
	s.in(b.ns, func() error {
		subnet, taken, err := lan(b).Subnet()
		if subnet != netip.MustParsePrefix("192.168.77.0/24") || len(taken) == 0 {
			t.Errorf("subnet %v, taken %v", subnet, taken)
		}
		return err
	})
	again := lan(b)
	subnet := func() (found bool) {
		s.in(b.ns, func() error {
			p, _, err := again.Subnet()
			found = err == nil && p.Contains(b.node)
			return nil
		})
		return found
	}
	if !subnet() {
		t.Error("no subnet")
	}
	s.in(b.ns, func() error {
		link, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkDel(link)
	})
	if subnet() {
		t.Error("a subnet without an interface")
	}
	s.plug(s.cable[1], b.ns, "box1", netip.PrefixFrom(b.node, 24))
	if !subnet() {
		t.Error("an interface that was taken away and came back is not found again")
	}
	own := b.node
	s.in(b.ns, func() error {
		if err := lan(b).Drop(own); err == nil {
			t.Error("an address of the machine itself was to be removed")
		}
		return lan(b).Drop(addr) // none there: fine
	})
	s.in(b.ns, func() error {
		link, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetDown(link)
	})
	s.in(b.ns, func() error {
		if err := lan(b).Put(addr, time.Second); err == nil {
			t.Error("put on an interface that is down")
		}
		return nil
	})
}
