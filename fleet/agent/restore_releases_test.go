package agent_test

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// blank returns the shop on new servers, with another key and an empty datastore, at a hub that has these bundles.
func (s *shop) blank(servers int, bundles ...wire.Bundle) *shop {
	t := s.t
	t.Helper()
	for _, b := range s.boxes {
		b.stop()
	}
	core := s.api.kube.CoreV1()
	if err := core.ConfigMaps(s.name).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := core.Secrets(s.name).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	background := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}
	if err := s.api.kube.BatchV1().Jobs(s.name).DeleteCollection(t.Context(), background, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	hub := agenttest.Start(t)
	hub.Secrets = s.hub.Secrets
	hub.Push(t, "another", nil, bundles...)
	next := &shop{t: t, api: s.api, hub: hub, roots: hub.Roots, name: s.name, prefix: s.prefix + "-blank", token: hub.Token(t, s.name)}
	for i := range servers {
		next.boxes = append(next.boxes, &box{dir: t.TempDir()})
		next.start(next.boxes[i], i)
	}
	next.boxes[0].leads.Store(1)
	next.eventually("connected", next.boxes[0].Online)
	return next
}

func (s *shop) savedReleases() []transfer.AppReleases {
	s.t.Helper()
	saved, err := s.boxes[0].SavedReleases(s.t.Context(), s.name)
	if err != nil {
		s.t.Fatal(err)
	}
	return saved
}

func (s *shop) restoreReleases(saved []transfer.AppReleases, rolledBack ...wire.RolledBack) []string {
	s.t.Helper()
	notes, err := s.boxes[0].RestoreReleases(s.t.Context(), saved, rolledBack, records.Restored{})
	if err != nil {
		s.t.Fatal(err)
	}
	return notes
}

func dependent(namespace, app, version string) wire.Bundle {
	b := bundle(app, agenttest.ConfigMap(namespace, app, map[string]any{"version": version}))
	b.DependsOn = []string{"pos"}
	return b
}

func TestRestoreStartsTheHealthyReleases(t *testing.T) {
	s := openShop(t, 1)
	ns, good, bad := s.name, judged(s.name, "yes"), judged(s.name, "no")
	good.Objects = append(good.Objects, s.hide("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: "+ns+"}\nstringData: {pin: '4711'}\n", ""))
	scales, signs := dependent(ns, "scales", "1"), dependent(ns, "signs", "1")
	s.applied(s.hub.Push(t, ns, nil, good, scales, signs))
	saved := s.savedReleases()
	failed := s.hub.Push(t, ns, nil, bad, scales, dependent(ns, "signs", "2")) // after the backup

	s = s.blank(2, good, scales, signs)
	s.restoreReleases(saved, wire.RolledBack{App: "pos", Key: failed.Apps[0].Key(), Reason: "it crashed"})
	s.hub.Push(t, ns, nil, bad, scales, dependent(ns, "signs", "2"))
	var progress wire.OrderProgress
	s.eventually("all apps run", func() bool {
		if s.till() == "no" {
			t.Fatal("the release that had failed is tried")
		}
		progress = s.boxes[0].RecoveryProgress()
		return progress.Done
	})
	if !strings.HasPrefix(progress.Text, "pos (rolled back: it crashed), signs (waits for pos") {
		t.Errorf("behind are %q", progress.Text)
	}
	if pin := s.secret(ns, "till"); s.till() != "yes" || pin == nil || string(pin.Data["pin"]) != "4711" || s.configMap(ns, "signs").Data["version"] != "1" {
		t.Errorf("the till says %q with the Secret %v, and the signs are %v", s.till(), pin, s.configMap(ns, "signs"))
	}

	s.boxes[0].stop()
	if err := s.api.kube.CoreV1().ConfigMaps(ns).Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.boxes[1].leads.Store(2)
	s.eventually("the next leader maintains the restored release", func() bool { return s.till() == "yes" })
	s.applied(s.hub.Push(t, ns, nil, judged(ns, "yes, corrected"), scales, dependent(ns, "signs", "2")))
}

func TestRestoredSiteRollsBackALaterRelease(t *testing.T) {
	s := openShop(t, 1)
	good := judged(s.name, "yes")
	s.applied(s.hub.Push(t, s.name, nil, good))
	saved := s.savedReleases()
	s = s.blank(1, good)
	s.restoreReleases(saved)
	s.hub.Push(t, s.name, nil, judged(s.name, "no"))
	if st := s.await("pos", wire.StateRolledBack); s.till() != "yes" {
		t.Errorf("the till says %q, the site %+v", s.till(), st)
	}
}

func TestRestoreNamesAReleaseThatIsGone(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
	s.hub.Push(t, s.name, nil, judged(s.name, "no"))
	s.await("pos", wire.StateRolledBack)
	saved := s.savedReleases()
	s = s.blank(1)
	s.hub.Push(t, s.name, nil, judged(s.name, "no"))
	s.await("pos", wire.StateDegraded)
	if notes := s.restoreReleases(saved); len(notes) != 1 || !strings.Contains(notes[0], "spec.pin") {
		t.Errorf("the notes are %q", notes)
	}
}
