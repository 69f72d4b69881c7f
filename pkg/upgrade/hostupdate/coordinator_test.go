package hostupdate_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/contract/hosts"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade/hostupdate"
)

// site has its database on n1, and its leader on n2.
type site struct {
	t      *testing.T
	leader *hostupdate.Coordinator
	hosts  map[string]*hostupdate.Status // nil for a node that is down
	events []string
	on     map[string]func() // by event

	order       *hosts.Order
	gate, drain string
	turn, rival string
	copyState   volumeapi.Copy
	trade       status.Trade
}

func newSite(t *testing.T, nodes ...string) *site {
	s := &site{t: t, hosts: map[string]*hostupdate.Status{}, on: map[string]func(){}, order: &hosts.Order{ID: "1"}}
	s.copyState.State = volumeapi.Current
	api := fake.NewClientset()
	for _, name := range nodes {
		s.hosts[name] = &hostupdate.Status{Configured: true, Boot: "first"}
		must(t, api.Tracker().Add(&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"node-role.kubernetes.io/control-plane": "true"}},
			Spec:       corev1.NodeSpec{Unschedulable: name == "parked"},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		}))
	}
	admit := func(_ context.Context, _ string, force bool) error {
		if len(nodes) < 3 && !force {
			return errors.New("no quorum")
		}
		return nil
	}
	s.leader = &hostupdate.Coordinator{API: api, Self: "n2", Site: hostupdate.Site{
		Call: s.call, Admit: admit, Hold: func(_ context.Context, node string) { s.turn = node },
		Wait:  func(context.Context) string { return s.rival },
		Spare: func(ctx context.Context, node string) error { return admit(ctx, node, false) },
		Trade: func(context.Context) status.Trade { return s.trade },
		Volumes: func(context.Context) ([]volumeapi.Volume, error) {
			return []volumeapi.Volume{{Claim: "db", Owner: "n1", Mounted: true, Copies: []volumeapi.Copy{s.copyState}}}, nil
		},
		Drain: func(_ context.Context, n *corev1.Node, _ []corev1.Node, baseline string) (string, string, error) {
			if baseline == "" {
				s.event("drain " + n.Name)
			}
			return "saved", s.drain, nil
		},
	}}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *site) event(e string) {
	if !strings.HasSuffix(e, " "+s.turn) {
		s.t.Errorf("%s while the turn is for %q", e, s.turn)
	}
	if s.events = append(s.events, e); s.on[e] != nil {
		s.on[e]()
		delete(s.on, e)
	}
}

func (s *site) call(_ context.Context, node string, r hostupdate.Request) (hostupdate.Status, error) {
	h := s.hosts[node]
	switch {
	case h == nil:
		return hostupdate.Status{}, errors.New("down")
	case r.Run:
		h.Done, h.RebootPending = true, true
		s.event("run " + node)
	case r.Reboot != "":
		h.Boot, h.RebootPending = "second", false
		s.event("reboot " + node)
	}
	return *h, nil
}

func (s *site) step() hosts.Progress {
	time.Sleep(time.Minute) // of synctest's clock
	p, err := s.leader.Step(s.t.Context(), s.order, s.gate)
	must(s.t, err)
	return p
}

// want steps until the site rests, and then checks that only a person's cordon is left.
func (s *site) want(state, text, events string) {
	s.t.Helper()
	p := s.step()
	for i := 0; p.State == hosts.Updating && i < 200; i++ {
		p = s.step()
	}
	if got := strings.Join(s.events, ", "); p.State != state || !strings.Contains(p.Text, text) || got != events {
		s.t.Errorf("%+v after %q; want %s, %q after %q", p, got, state, text, events)
	}
	if s.turn != "" {
		s.t.Errorf("the update keeps the turn for %s", s.turn)
	}
	nodes, err := s.leader.API.CoreV1().Nodes().List(s.t.Context(), metav1.ListOptions{})
	must(s.t, err)
	if i := slices.IndexFunc(nodes.Items, func(n corev1.Node) bool { return n.Spec.Unschedulable != (n.Name == "parked") }); i >= 0 {
		s.t.Errorf("the cordon of %s has changed", nodes.Items[i].Name)
	}
}

const (
	first = "run n3, drain n3, reboot n3"
	rest  = ", run n2, drain n2, reboot n2, run n1, drain n1, reboot n1"
)

func TestANewLeaderContinuesAtEveryStep(t *testing.T) {
	for steps := range 14 {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, "n1", "n2", "n3")
			for range steps {
				s.step()
			}
			s.leader = &hostupdate.Coordinator{API: s.leader.API, Self: "n2", Site: s.leader.Site}
			s.want(hosts.Updated, "3 nodes updated, 3 rebooted", first+rest)
		})
	}
}

func TestAFailureStopsTheSite(t *testing.T) {
	noSale := status.Trade{State: status.CannotTrade, Reasons: []status.TradeReason{{Text: "no sale"}}}
	for text, row := range map[string]struct {
		events string // the fault comes with the last one
		fault  func(*site)
	}{
		"not set on n1":      {"", func(s *site) { s.hosts["n1"].Configured = false }},
		"n3: exit 100":       {"run n3", func(s *site) { s.hosts["n3"].Failure = "exit 100" }},
		"draining: budget":   {"run n3, drain n3", func(s *site) { s.drain = "budget" }},
		"does not answer":    {first, func(s *site) { s.hosts["n3"] = nil }},
		"kernel is on trial": {first, func(s *site) { s.hosts["n3"].Rebooting = true }},
		"n3: fell back":      {first, func(s *site) { s.hosts["n3"].Done, s.hosts["n3"].Failure = false, "fell back" }},
		"is not current":     {first, func(s *site) { s.copyState.State = volumeapi.Syncing }},
		"no sale":            {first, func(s *site) { s.trade = noSale }},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, events := newSite(t, "n1", "n2", "n3"), strings.Split(row.events, ", ")
			if s.on[events[len(events)-1]] = func() { row.fault(s) }; row.events == "" {
				row.fault(s)
			}
			s.want(hosts.Failed, text, row.events)
		})
	}
}

func TestTheGateAndTheHubStopTheNextStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "n1", "n2", "n3")
		s.gate = "closed"
		s.want(hosts.Postponed, "closed", "")
		s.gate, s.on["drain n3"] = "", func() { s.gate = "on battery" }
		s.want(hosts.Postponed, "on battery", "run n3, drain n3")
		time.Sleep(24 * time.Hour)
		s.events, s.gate, s.on["reboot n3"] = s.events[:1], "", func() { s.order = nil }
		s.want(hosts.Paused, "1 of 3", first)
		s.order = &hosts.Order{ID: "1"}
		s.want(hosts.Updated, "3 rebooted", first+rest)
	})
}

func TestASpareUnderTheSameNameIsUpdatedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "n1", "n2", "n3")
		s.on["reboot n3"] = func() { s.hosts["n3"] = &hostupdate.Status{Configured: true, Boot: "spare"} }
		s.want(hosts.Updated, "3 nodes updated", first+", "+first+rest)
	})
}

func TestASmallSiteNeedsConsentAndKeepsItsCordons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "n1")
		s.want(hosts.Failed, "--allow-downtime", "")
		s.order = &hosts.Order{ID: "2", AllowDowntime: true}
		s.want(hosts.Updated, "1 rebooted", "run n1, reboot n1")

		newSite(t, "n1", "n2", "parked").want(hosts.Updated, "3 rebooted", strings.ReplaceAll(first, "n3", "parked")+rest)
	})
}

func TestAnotherOperationGoesBeforeTheReboot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "n1", "n2", "n3")
		s.on["drain n3"] = func() { s.rival = "a run" }
		s.want(hosts.Updating, "waits for its turn: a run", "run n3, drain n3")
		s.events, s.rival = s.events[:1], ""
		s.want(hosts.Updated, "3 rebooted", first+rest)
	})
}
