package alert_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

const n2Down = "critical store-0: node n2 is down (2 of 3 nodes ready)"

func TestASiteThatStartsPagesNobody(t *testing.T) {
	w := newWorld(t, 1)
	for node := range 3 {
		w.setNode(0, node, false)
	}
	w.run(2 * time.Minute)
	for node := range 3 {
		w.setNode(0, node, true)
		w.run(6 * time.Second)
	}
	w.run(time.Minute)
	w.expect()

	for node := range 3 {
		w.setNode(0, node, false)
	}
	w.run(6 * time.Minute)
	w.expect("firing critical 3 nodes are down at store-0")
}

func TestEachProblem(t *testing.T) {
	const day = 24 * time.Hour
	volume := func(state string, percent int64) []api.SiteVolume {
		return []api.SiteVolume{{Claim: "shop/ledger", State: state, SizeBytes: 1 << 30, UsedBytes: (1 << 30) / 20 * (percent / 5)}}
	}
	rollout := func(w *world, state string) {
		w.hub.Rollouts = []*api.Rollout{{ObjectMeta: metav1.ObjectMeta{Name: "r-7"}, Status: api.RolloutStatus{State: state, Message: "wave 1"}}}
	}
	for _, row := range []struct {
		name      string
		spoil     func(w *world, st *api.SiteStatus)
		after     time.Duration
		alertType string
		want      string // empty: no alert
	}{
		{"dead node", func(w *world, _ *api.SiteStatus) { w.setNode(0, 1, false) }, 20 * time.Second, alertapi.NodeDown, n2Down},
		{"dead node of a site whose clock is ahead", func(w *world, st *api.SiteStatus) {
			w.setNode(0, 1, false)
			st.Nodes[1].Since.Time = w.now.Add(day)
		}, 20 * time.Second, alertapi.NodeDown, n2Down},
		{"lost site", func(w *world, _ *api.SiteStatus) { w.setPhase(0, api.PhaseAway) },
			5 * time.Minute, alertapi.SiteLost, "critical store-0: the site is offline"},
		{"site of one node, with its own limit", func(w *world, st *api.SiteStatus) {
			w.setPhase(0, api.PhaseAway)
			st.Nodes, w.sites[0].Spec.Network.MayBeAwayFor = st.Nodes[:1], &metav1.Duration{Duration: 8 * time.Minute}
		}, 8 * time.Minute, alertapi.SiteLost, "critical store-0: the site's only node, n1, is offline"},
		{"revoked site", func(w *world, _ *api.SiteStatus) { w.setNode(0, 1, false); w.setPhase(0, api.PhaseRevoked) }, 0, "", ""},
		{"failing app", func(w *world, _ *api.SiteStatus) { w.failApp(0, "pos", "exit code 1") },
			time.Minute, alertapi.AppFailing, "critical store-0: app pos is failing: exit code 1"},
		{"app rolled back", func(w *world, _ *api.SiteStatus) {
			w.failApp(0, "pos", "rolled back: no image")
			w.sites[0].FailingApps[0].State = wire.StateRolledBack
		}, time.Minute, alertapi.AppFailing, "warning store-0: app pos was rolled back: no image"},
		{"halted rollout", func(w *world, _ *api.SiteStatus) { rollout(w, api.RolloutHalted) }, 0, alertapi.RolloutHalted, "critical rollout r-7 has halted: wave 1"},
		{"approval", func(w *world, _ *api.SiteStatus) { rollout(w, api.RolloutAwaitingApproval) },
			0, alertapi.RolloutAwaitingApproval, "warning rollout r-7 awaits approval: wave 1"},
		{"rollout held by a person", func(w *world, _ *api.SiteStatus) { rollout(w, api.RolloutHeld) }, 0, "", ""},
		{"disk with old images", func(_ *world, st *api.SiteStatus) { st.Nodes[0].DiskPercent = 89 }, 0, "", ""},
		{"filling disk", func(_ *world, st *api.SiteStatus) { st.Nodes[0].DiskPercent = 91 },
			6 * time.Minute, alertapi.DiskFilling, "warning store-0: the disk of node n1 is 91% full"},
		{"evictions", func(_ *world, st *api.SiteStatus) { st.Nodes[0].DiskPressure = true },
			0, alertapi.DiskFilling, "critical store-0: the disk of node n1 is so full that pods are evicted"},
		{"filling volume", func(_ *world, st *api.SiteStatus) { st.Storage = &api.SiteStorage{Volumes: volume("healthy", 90)} },
			0, alertapi.DiskFilling, "warning store-0: volume shop/ledger is 90% full"},
		{"hub's disk", func(w *world, _ *api.SiteStatus) { w.hub.DiskBytes, w.hub.FreeBytes = 40<<30, 1<<30 },
			time.Minute, alertapi.DiskFilling, "warning the hub's disk has only 1.0 GiB of 40 GiB free"},
		{"hub's large disk", func(w *world, _ *api.SiteStatus) { w.hub.DiskBytes, w.hub.FreeBytes = 4<<40, 100<<30 }, 0, "", ""},
		{"degraded volume", func(_ *world, st *api.SiteStatus) {
			st.Storage = &api.SiteStorage{Volumes: volume("degraded", 5), Problem: "volume shop/ledger is degraded: n2 does not answer"}
		}, 2 * time.Minute, alertapi.VolumeDegraded, "warning store-0: volume shop/ledger is degraded: n2 does not answer"},
		{"unavailable volume", func(_ *world, st *api.SiteStatus) { st.Storage = &api.SiteStorage{Volumes: volume("unavailable", 5)} },
			30 * time.Second, alertapi.VolumeDegraded, "critical store-0: volume shop/ledger is unavailable"},
		{"failed backup", func(_ *world, st *api.SiteStatus) {
			st.Storage = &api.SiteStorage{Volumes: volume("healthy", 5), Problem: "backups: the last backup failed: access denied"}
		}, time.Minute, alertapi.BackupOverdue, "warning store-0: the last backup failed: access denied"},
		{"overdue backup behind a volume's problem", func(w *world, st *api.SiteStatus) {
			st.Storage = &api.SiteStorage{Volumes: volume("degraded", 5), Problem: "volume shop/ledger is degraded", BackupSeconds: 3600}
			st.Storage.Volumes[0].LastBackup, w.filter.Types = &metav1.Time{Time: w.now.Add(-day)}, []string{alertapi.BackupOverdue}
		}, time.Minute, alertapi.BackupOverdue, "warning store-0: backups are overdue for shop/ledger (last 2027-01-08T03:00:00Z)"},
		{"certificate that is due", func(w *world, _ *api.SiteStatus) { w.sites[0].CertificateExpires = w.now.Add(29 * day) }, 0, "", ""},
		{"overdue certificate", func(w *world, _ *api.SiteStatus) { w.sites[0].CertificateExpires = w.now.Add(20 * day) },
			0, alertapi.CertificateOverdue, "warning store-0: the site's certificate was not renewed and expires on 2027-01-29"},
		{"certificate of a site that has just returned", func(w *world, _ *api.SiteStatus) {
			w.setPhase(0, api.PhaseConnected)
			w.sites[0].CertificateExpires = w.now.Add(-day)
		}, 0, "", ""},
		{"hub's certificate", func(w *world, _ *api.SiteStatus) { w.hub.CertificateExpires = w.now.Add(20 * day) },
			0, alertapi.CertificateOverdue, "critical the hub's certificate was not renewed and expires on 2027-01-29"},
		{"failing receiver", func(w *world, _ *api.SiteStatus) {
			w.hub.Receivers = []*api.Receiver{{ObjectMeta: metav1.ObjectMeta{Name: "chat"}, Status: api.ReceiverStatus{State: api.ReceiverFailing}}}
		}, 5 * time.Minute, alertapi.ReceiverFailing, "warning alerts do not reach receiver chat"},
		{"failing source", func(w *world, _ *api.SiteStatus) {
			w.hub.Sources = []*api.Source{{ObjectMeta: metav1.ObjectMeta{Name: "fleet"}, Status: api.SourceStatus{State: "Failed", Message: "unsigned"}}}
		}, 5 * time.Minute, alertapi.SourceFailing, "warning source fleet is failing: unsigned"},
		{"suspended source", func(w *world, _ *api.SiteStatus) {
			w.hub.Sources = []*api.Source{{Spec: api.SourceSpec{Suspend: true}, Status: api.SourceStatus{State: "Failed"}}}
		}, 0, "", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t, 1)
			row.spoil(w, &w.sites[0].Status)
			if row.want == "" {
				w.run(time.Hour)
				w.expect()
				return
			}
			w.run(row.after - w.step)
			w.expect()
			w.run(3 * w.step)
			fired := w.expect("firing " + row.want)[0].View
			if fired.Type != row.alertType || fired.Remedy == "" || fired.Since.IsZero() || fired.Since.After(w.now) {
				t.Errorf("alert: %+v", fired)
			}
			if listed := alert.Snapshot(w.find(), w.now).Views(w.filter, 1); len(listed) != 1 || listed[0].Summary != fired.Summary {
				t.Errorf("a hub without history lists %+v", listed)
			}
			w.run(time.Hour)
			w.expect()
			w.sites, w.hub = newWorld(t, 1).sites, alert.Hub{}
			w.run(20 * time.Second)
			if resolved := w.expect("resolved " + row.want)[0].View; resolved.ID != fired.ID {
				t.Errorf("alert %s is resolved as %s", fired.ID, resolved.ID)
			}
		})
	}
}

func TestShortProblemsAlertNobody(t *testing.T) {
	w := newWorld(t, 2)
	for range 5 {
		w.setNode(0, 1, false)
		w.setPhase(1, api.PhaseAway)
		w.run(10 * time.Second)
		w.setNode(0, 1, true)
		w.run(4 * time.Minute)
		w.setPhase(1, api.PhaseConnected)
		w.run(10 * time.Second)
	}
	w.expect()
}

func TestFlappingIsOneAlert(t *testing.T) {
	w := newWorld(t, 1)
	for range 100 { // five hours
		w.setNode(0, 1, false)
		w.run(time.Minute)
		w.setNode(0, 1, true)
		w.run(2 * time.Minute)
	}
	w.expect("firing "+n2Down, "resolved "+n2Down, "firing "+n2Down)
	w.run(5 * time.Minute)
	w.expect("resolved " + n2Down)
}

func TestCrashLoopIsOneAlert(t *testing.T) {
	w := newWorld(t, 1)
	for i := range 40 {
		w.failApp(0, "pos", []string{"Error", "CrashLoopBackOff"}[i%2])
		w.run(20 * time.Second)
		w.sites[0].FailingApps = nil
		w.run(10 * time.Second)
	}
	w.expect("firing critical store-0: app pos is failing: Error")
}

// The hub notices 2,000 silent connections over nine minutes.
func TestRegionalOutageIsOneAlert(t *testing.T) {
	w := newWorld(t, 4000)
	w.step = 10 * time.Second
	for i := range 2000 {
		if w.setPhase(2*i, api.PhaseAway); i%37 == 36 {
			w.pass()
		}
	}
	w.run(time.Hour)
	for i := range 2000 {
		w.setPhase(2*i, api.PhaseConnected)
	}
	w.run(time.Minute)
	const lost = " sites (region=south) are offline"
	messages := w.expect("firing critical 592"+lost, "updated critical 1147"+lost, "updated critical 2000"+lost, "resolved critical 2000"+lost)
	if slices.ContainsFunc(messages, func(m alert.Message) bool {
		return m.View.ID != messages[0].View.ID || len(m.View.Problems) > alert.MessageProblems
	}) {
		t.Errorf("the messages are not short ones of one alert")
	}
}

func TestSitesThatReconnectAreNotCountedAsLost(t *testing.T) {
	w := newWorld(t, 10)
	w.setPhase(0, api.PhaseAway)
	w.run(280 * time.Second)
	for i := 1; i < 10; i++ {
		w.setPhase(i, api.PhaseAway)
	}
	w.run(time.Minute)
	w.expect("firing critical store-0: the site is offline")
}

func TestHubOutageAlertsNobody(t *testing.T) {
	w := newWorld(t, 100)
	w.setNode(0, 1, false)
	w.run(time.Minute)
	w.expect("firing " + n2Down)
	w.restart(3 * time.Hour)
	for i := range 99 { // by now they try only every 15 minutes
		w.run(8 * time.Second)
		w.setPhase(i, api.PhaseConnected)
	}
	w.expect()
	w.run(5 * time.Minute)
	w.expect("firing critical store-99: the site is offline")
	w.restart(time.Minute)
	w.run(10 * time.Minute)
	w.expect()
}

func TestGrouping(t *testing.T) {
	t.Run("by cause", func(t *testing.T) {
		w := newWorld(t, 30)
		for i := range 29 {
			w.failApp(i, "pos", []string{"no image", "exit code 1"}[i/20])
		}
		w.failApp(29, "ledger", "no space")
		w.run(2 * time.Minute)
		w.expect("firing critical app pos is failing at 20 sites: no image", "firing critical app pos is failing at 9 sites: exit code 1",
			"firing critical store-29: app ledger is failing: no space")
	})
	t.Run("by site", func(t *testing.T) {
		w := newWorld(t, 1)
		for i := range 50 {
			w.failApp(0, fmt.Sprint("app", i), "no DNS")
		}
		w.run(2 * time.Minute)
		w.expect("firing critical apps are failing at store-0")
	})
	t.Run("a cause of its own at every site", func(t *testing.T) {
		w := newWorld(t, 1000)
		for i := range w.sites {
			w.failApp(i, "pos", fmt.Sprint("till ", i))
		}
		if w.run(2 * time.Minute); len(w.got) != 11 || w.got[10].View.Count != 990 {
			t.Errorf("%d messages", len(w.got))
		}
	})
	t.Run("a node that dies after many gets its own alert", func(t *testing.T) {
		w := newWorld(t, 10)
		for i := 1; i < 10; i += 2 {
			w.setNode(i, 0, false)
		}
		w.run(70 * time.Second)
		w.setNode(0, 1, false)
		w.run(24 * time.Second)
		w.expect("firing critical 5 nodes are down at 5 sites (region=north)", "firing "+n2Down)
	})
}

func TestEachWaveAsksForItsApproval(t *testing.T) {
	w := newWorld(t, 0)
	for wave := range 3 {
		status := api.RolloutStatus{State: api.RolloutAwaitingApproval, Wave: wave, Since: &metav1.Time{Time: w.now}}
		w.hub.Rollouts = []*api.Rollout{{ObjectMeta: metav1.ObjectMeta{Name: "r-7"}, Status: status}}
		w.run(time.Minute)
	}
	const waits = " warning rollout r-7 awaits approval"
	w.expect("firing"+waits, "firing"+waits, "resolved"+waits, "firing"+waits, "resolved"+waits)
}

func TestEscalation(t *testing.T) {
	w := newWorld(t, 1)
	for _, percent := range []int{91, 96, 93, 96} {
		w.sites[0].Status.Nodes[0].DiskPercent = percent
		w.run(10 * time.Minute)
	}
	if m := w.expect("firing warning store-0: the disk of node n1 is 91% full", "updated critical store-0: the disk of node n1 is 96% full"); !m[1].Escalated {
		t.Error("the update is not marked")
	}
}

func TestFilterTellsNothingOfOtherSites(t *testing.T) {
	w := newWorld(t, 6)
	w.filter.Sites = func(labels map[string]string) bool { return labels["region"] == "north" }
	w.hub.Rollouts = []*api.Rollout{{ObjectMeta: metav1.ObjectMeta{Name: "r-7"}, Status: api.RolloutStatus{State: api.RolloutHalted}}}
	for _, i := range []int{0, 2, 4, 5} {
		w.setPhase(i, api.PhaseAway)
	}
	w.run(6 * time.Minute)
	m := w.expect("firing critical store-5: the site is offline")[0]
	if text := fmt.Sprint(m); m.View.Count != 1 || strings.Contains(text, "south") || strings.Contains(text, "store-0") {
		t.Errorf("message: %s", text)
	}
	w.setPhase(5, api.PhaseConnected)
	w.run(time.Minute)
	w.expect("resolved critical store-5: the site is offline")
}

func TestReceiverThatIsDown(t *testing.T) {
	w := newWorld(t, 1)
	w.down = true
	w.setNode(0, 1, false)
	w.run(time.Minute)
	id := w.outbox.Queue[0].ID
	w.restart(time.Minute)
	w.setPhase(0, api.PhaseConnected)
	w.setNode(0, 1, true)
	w.run(time.Hour)
	w.down = false
	if w.pass(); w.expect("firing "+n2Down, "resolved "+n2Down)[0].ID != id {
		t.Error("the restart has changed the message's ID")
	}
}

func TestFullQueueKeepsWhatFires(t *testing.T) {
	w := newWorld(t, 400)
	w.step, w.down = 15*time.Second, true
	for i := range w.sites {
		w.setNode(i, 1, false)
		w.run(time.Minute)
		w.setNode(i, 1, i%4 == 0) // 300 stay down
		if w.run(30 * time.Second); len(w.outbox.Queue) > alert.MaxQueued {
			t.Fatalf("%d messages are queued", len(w.outbox.Queue))
		}
	}
	w.down = false
	w.run(time.Minute)
	firing := map[string]bool{}
	for _, m := range w.got {
		if firing[m.View.Site] = true; m.Event == alert.Resolved {
			delete(firing, m.View.Site)
		}
	}
	if len(firing) != 300 || w.outbox.Dropped == 0 {
		t.Errorf("the receiver knows of %d dead nodes; %d messages were dropped", len(firing), w.outbox.Dropped)
	}
}

func TestRejectedMessageBlocksNoOther(t *testing.T) {
	w := newWorld(t, 2)
	w.down = true
	for i := range 2 {
		w.setNode(i, 1, false)
		w.run(2 * time.Minute)
	}
	for range 100 {
		w.outbox.Failed(false, w.now)
	}
	if first, wait := w.outbox.Queue[0].View.Site, w.outbox.RetryAt.Sub(w.now); first != "store-0" || wait != 30*time.Second {
		t.Fatalf("after an outage, %s is next in %s", first, wait)
	}
	for range 5 {
		w.outbox.Failed(true, w.now)
	}
	w.down = false
	w.pass()
	w.expect("firing critical store-1: node n2 is down (2 of 3 nodes ready)", "firing "+n2Down)
}

// BenchmarkPass is one pass over 10,000 sites for one receiver.
func BenchmarkPass(b *testing.B) {
	for _, lost := range []int{0, 2000, 10_000} {
		b.Run(fmt.Sprint("lost=", lost), func(b *testing.B) {
			w := newWorld(b, 10_000)
			for i := range lost {
				w.setPhase(i, api.PhaseAway)
			}
			w.now = w.now.Add(time.Hour)
			w.run(time.Minute)
			b.ReportAllocs()
			for b.Loop() {
				w.pass()
			}
			stored, err := json.Marshal(w.state)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(len(stored)), "stored-bytes")
		})
	}
}
