package site_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Three blank boxes, the same line on each, in any order: one site of three servers.
// Wrong tokens, new addresses and the swap of a server share this lab, because forming a site costs more than each.
func TestThreeBoxesFormASite(t *testing.T) {
	tier.Full(t, 3*time.Minute)
	s := newShop(t, 4, lab.Options{Images: archives(t)})
	three, spare := s.site.Nodes()[:3], s.site.Node(4)
	n1, n2, n3 := three[0], three[1], three[2]
	lan := n1.Address().As4()
	lan[3] = 250
	vip := netip.AddrFrom4(lan)
	for _, n := range s.site.Nodes() {
		must(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--vip", vip.String()) }))
	}
	t.Run("invalid tokens are refused", func(t *testing.T) { s.refuseInvalidTokens(t, n3) })
	if !t.Run("two wait for the third and say so", func(t *testing.T) {
		s.start(t, n1, n2)
		wantStatus(t, 20*time.Second, n1, "2 of 3 servers are here (with n2), waiting for the others")
	}) {
		return
	}
	foreign := strings.TrimSpace(on(t, n1, "atoll", "token", "generate", "--site", "shop"))
	t.Run("a node with another token on the same LAN is not the third", func(t *testing.T) {
		s.startWithToken(t, n3, foreign)
		wantStatus(t, 40*time.Second, n3, "nodes with another token are on this network")
		wantStatus(t, 20*time.Second, n1, "2 of 3 servers are here (with n2)")
	})
	if !t.Run("with the third all become Ready", func(t *testing.T) {
		must(t, n3.Stop(within(t, 60*time.Second, "the stop")))
		began := time.Now()
		s.start(t, n3)
		s.awaitReady(t, 90*time.Second, n1, n2, n3)
		t.Logf("from the third box to three Ready: %s", time.Since(began).Round(100*time.Millisecond))
		for _, n := range three {
			if got := s.nodes(t, n); !slices.Equal(got, []string{"n1=True", "n2=True", "n3=True"}) {
				t.Errorf("nodes as %s sees them: %v", n.Name(), got)
			}
		}
	}) {
		return
	}
	t.Run("all three vote", func(t *testing.T) {
		for _, n := range three {
			s.awaitVoters(t, 20*time.Second, n, "n1", "n2", "n3")
		}
	})
	t.Run("they answer at the address that they were given", func(t *testing.T) {
		if got := s.vip(t, n1, n2, n3); got != vip {
			t.Errorf("they have %s, and were given %s", got, vip)
		}
	})
	t.Run("each has compared its clock with the others", func(t *testing.T) {
		for n, others := range map[*lab.Node][]string{n1: {"node n2", "node n3"}, n2: {"node n1", "node n3"}, n3: {"node n1", "node n2"}} {
			eventually(t, 45*time.Second, "the clock of "+n.Name()+" being compared", func(ctx context.Context) error {
				r, err := report(ctx, n)
				if err != nil {
					return err
				}
				if r.Clock == nil || !slices.Equal(r.Clock.Agree, others) {
					return fmt.Errorf("it says %+v", r.Clock)
				}
				return nil
			})
		}
	})
	if !t.Run("a member takes no other token", func(t *testing.T) { s.refuseForeignToken(t, n3, foreign) }) {
		return
	}
	step(t, "a node whose address goes away for a moment reaches the pods of the others again", func(t *testing.T) {
		apply(t, n1, deployment("web", 3))
		awaitPods(t, 60*time.Second, n1, "web", 3, three...)
		flicker(t, three)
	})
	step(t, "the router gives all three other addresses while they run", func(t *testing.T) {
		s.readdress(t, three)
		on(t, n1, "atoll", "kubectl", "delete", "deployment", "web", "--cascade=foreground")
	})
	t.Run("a server is swapped", func(t *testing.T) { s.swapServer(t, three, spare) })
}

// Where multicast is blocked, the line on each box names one of them. The LAN falls in two while they form the site: what one half began is no second
// site afterwards.
func TestThreeBoxesFormASiteOnABadLAN(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	s := newShop(t, 4, lab.Options{Images: []string{}})
	all, till := s.site.Nodes()[:3], s.site.Node(4)
	for _, n := range all {
		must(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--server", all[0].Address().String()) }))
		must(t, n.PowerOn(within(t, 30*time.Second, "power")))
		nft(t, n, "add table inet deaf; add chain inet deaf in { type filter hook input priority -300; }; add rule inet deaf in udp dport 6443 counter drop")
	}
	lived := map[uint64]bool{} // groups that had a majority
	look := func() (proposer *lab.Node) {
		for _, n := range all {
			r := promised(n)
			if r.Lived {
				lived[r.Group()] = true
			}
			if r.Vote == forming.Accepted && r.Proposal.Proposer == r.Box {
				proposer = n
			}
		}
		return proposer
	}
	s.start(t, all...)
	var cut *lab.Node
	for ctx := within(t, 30*time.Second, "a box proposing the group"); cut == nil; cut = look() {
		must(t, context.Cause(ctx))
		time.Sleep(10 * time.Millisecond) // to agree takes longer
	}
	must(t, cut.CutLAN())
	eventually(t, 30*time.Second, "the box that proposed the group going on without an answer", func(context.Context) error {
		if look() != nil {
			return fmt.Errorf("%s has promised %+v", cut.Name(), promised(cut))
		}
		return nil
	})
	t.Logf("%s was cut off, and has written down %+v", cut.Name(), promised(cut))
	must(t, cut.HealLAN())
	s.awaitReady(t, 90*time.Second, all...)
	s.awaitVoters(t, 20*time.Second, cut, "n1", "n2", "n3")
	if look(); len(lived) != 1 {
		t.Errorf("these groups have lived: %v", lived)
	}
	for _, n := range all {
		if rules := nft(t, n, "list", "table", "inet", "deaf"); strings.Contains(rules, "packets 0 ") {
			t.Errorf("no announcement was held back from %s: %s", n.Name(), rules)
		}
	}
	const oneByOne = "rule inet deaf in meta pkttype { broadcast, multicast } udp dport 6443 drop" // as on a LAN that forwards what is for one machine, and nothing that is for all
	for _, n := range all {
		nft(t, n, "flush chain inet deaf in; add "+oneByOne)
	}
	token := strings.TrimSpace(on(t, all[0], "atoll", "token", "agent"))
	must(t, till.Configure(func(c *lab.Config) {
		c.Role, c.Args = "agent", []string{"--token", token, "--server", all[0].Address().String()}
	}))
	onTill := func() {
		must(t, till.PowerOn(within(t, 30*time.Second, "power")))
		nft(t, till, "add table inet deaf; add chain inet deaf in { type filter hook input priority -300; }; add "+oneByOne)
		s.start(t, till)
	}
	onTill()
	s.awaitReady(t, 90*time.Second, till)
	must(t, till.Kill(within(t, 60*time.Second, "the till being switched off")))
	s.move(t, 6*time.Minute, all) // nobody is where the others know it
	onTill()
	began := time.Now()
	s.awaitReady(t, 6*time.Minute, till)
	t.Logf("a till that was off meanwhile is Ready after %s", time.Since(began).Round(time.Second))
}

// promised is what a box has written down about forming a site; nothing before it has.
func promised(n *lab.Node) (r forming.Record) {
	if data, err := n.ReadFile("/var/lib/atoll/server/box/forming.json"); err == nil {
		_ = json.Unmarshal(data, &r) // whole: it is replaced by a rename
	}
	return r
}

// keeper is a pod that belongs to one box: by a label that a person has set on its node, and by a volume there.
const keeper = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: keeper}
spec:
  replicas: 1
  serviceName: keeper
  selector: {matchLabels: {app: keeper}}
  template:
    metadata: {labels: {app: keeper}}
    spec:
      nodeSelector: {shop: office}
      terminationGracePeriodSeconds: 2
      containers:
      - name: main
        image: registry.atoll.test/hello:1
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
`

// A box beyond the three that vote is a server like them. When it votes in the place of one that was off, that one has lost nothing but its vote.
func TestAFourthBoxWorks(t *testing.T) {
	tier.Soak(t, 9*time.Minute)
	s := newShop(t, 4, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	n1, n4 := all[0], all[3]
	s.start(t, all[:3]...)
	s.awaitReady(t, 90*time.Second, all[:3]...)
	if !t.Run("it runs pods and has no vote", func(t *testing.T) {
		s.start(t, n4)
		s.awaitReady(t, 90*time.Second, n4)
		s.awaitVoters(t, 20*time.Second, n4, "n1", "n2", "n3")
		apply(t, n4, deployment("web", 4))
		awaitPods(t, 60*time.Second, n4, "web", 4, all...)
		if list, err := pods(t.Context(), n1, "web"); err != nil || !slices.ContainsFunc(list, func(p pod) bool { return p.node == "n4" }) {
			t.Errorf("%+v, %v", list, err)
		}
	}) {
		return
	}
	t.Run("one is off for six minutes and comes back", func(t *testing.T) {
		tier.LongStep(t)
		off := without(all[:3], s.leader(t, n1))[0]
		asked := without(all, off)[0]
		identity := func() string {
			return s.box(t, off) + " " + try(t, off, "atoll", "kubectl", "get", "node", off.Hostname(), "-o", "jsonpath={.metadata.uid}")
		}
		on(t, n1, "atoll", "kubectl", "label", "node", off.Hostname(), "shop=office")
		apply(t, n1, keeper)
		awaitPods(t, 60*time.Second, n1, "keeper", 1, off)
		before := identity()
		till := openTill(t, s.site, netip.Addr{}, all...)
		must(t, off.Kill(within(t, 60*time.Second, "the switch")))
		var want []string
		for _, n := range without(all, off) {
			want = append(want, n.Hostname())
		}
		till.expect(t, without(all, off)...)
		s.awaitVoters(t, 7*time.Minute, asked, want...)
		till.expect(t, without(all, off)...)
		s.start(t, off)
		s.awaitReady(t, 90*time.Second, off)
		awaitPods(t, 90*time.Second, off, "keeper", 1, off)
		if after := identity(); after != before {
			t.Errorf("the box was %s and is %s", before, after)
		}
		s.awaitVoters(t, 10*time.Second, off, want...)
		till.await(t, 60*time.Second, all...)
	})
	t.Run("one is put out by hand: another votes, and it joins again", func(t *testing.T) {
		leader := s.leader(t, n1)
		voting := voters(s.members(t, leader))
		out := without(slices.DeleteFunc(slices.Clone(all), func(n *lab.Node) bool { return !slices.Contains(voting, n.Hostname()) }), leader)[0]
		var want []string
		for _, n := range without(all, out) {
			want = append(want, n.Hostname())
		}
		if said := try(t, leader, "sh", "-c", "atoll member remove "+out.Hostname()+" --yes 2>&1"); !strings.Contains(said, "was removed") {
			t.Fatalf("it says: %s", said)
		}
		s.awaitVoters(t, 120*time.Second, leader, want...)
		eventually(t, 120*time.Second, "the one that was put out being a server again", func(context.Context) error {
			if list := s.members(t, leader); len(list) != 4 {
				return fmt.Errorf("the members are %+v", list)
			}
			return nil
		})
		s.awaitReady(t, 90*time.Second, out)
	})
}
