package agent_test

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// keeps waits until the hub knows that the site has kept a number of objects of pos, and returns the text.
func (s *shop) keeps(objects int) (text string) {
	s.t.Helper()
	s.eventually(fmt.Sprintf("%d objects are kept", objects), func() bool {
		st, _ := s.hub.State(s.name, "pos")
		text = st.Text
		return st.Kept() && st.Objects == objects
	})
	return text
}

func (s *shop) deleteByHand(o wire.Manifest) {
	s.t.Helper()
	client, name := s.resource(o)
	if err := client.Delete(s.t.Context(), name, metav1.DeleteOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

const readsPassword = "envFrom: [{secretRef: {name: password}}],"

func TestLeftoversAreListedUntilGone(t *testing.T) {
	s := openShop(t, 2)
	s.hub.ListKept()
	base := bundle("base", agenttest.Namespace(s.name))
	db := s.workload("StatefulSet", "db", "", readsPassword)
	password := s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: password, namespace: NS}, stringData: {p: x}}`)
	other := agenttest.ConfigMap(s.name, "other", nil)
	pos := bundle("pos", db, password, other)
	s.applied(s.release(base, pos))
	uid, generation := s.live(db).GetUID(), s.live(db).GetGeneration()

	s.release(base)
	want := fmt.Sprintf("removed; kept: StatefulSet/%s/db, Secret/%[1]s/password", s.name)
	if text := s.keeps(2); text != want || s.live(password) == nil || s.live(other) != nil {
		t.Fatalf("the hub is told %q; the site has %v and %v", text, s.live(password), s.live(other))
	}
	if troubles := s.boxes[0].Troubles(); len(troubles) > 0 {
		t.Errorf("the site is degraded: %v", troubles)
	}

	s.applied(s.release(base, pos))
	untouched(t, s.live(db), uid)
	if s.live(db).GetGeneration() != generation || s.live(other) == nil {
		t.Error("the revert has restarted the database, or is incomplete")
	}

	s.release(base)
	s.keeps(2)
	s.boxes[0].leads.Store(0)
	s.boxes[1].leads.Store(2)
	s.deleteByHand(db)
	if text := s.keeps(1); !strings.HasSuffix(text, "/password") || s.live(password) == nil {
		t.Errorf("the next leader says %q, and has the Secret %v", text, s.live(password))
	}
	s.deleteByHand(password)
	s.eventually("nothing is listed", func() bool { _, has := s.hub.State(s.name, "pos"); return !has })
}

func TestLeftoversOfAChart(t *testing.T) {
	s := openShop(t, 1)
	s.hub.ListKept()
	secret := func(name string) wire.Hook {
		return wire.Hook{Events: []wire.HookEvent{wire.PreInstall}, Object: s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: %s, namespace: NS}}`, name)}
	}
	password, setup := secret("password"), secret("setup")
	chart := s.withHooks("1", password, setup)
	db := s.workload("StatefulSet", "db", "", readsPassword)
	chart.Objects = append(chart.Objects, db)
	s.applied(s.release(chart))
	uid := s.live(db).GetUID()

	s.release()
	if text := s.keeps(2); s.live(password.Object) == nil || s.live(setup.Object) != nil {
		t.Fatalf("the hub is told %q; the site has %v and %v", text, s.live(password.Object), s.live(setup.Object))
	}
	s.applied(s.release(chart))
	untouched(t, s.live(db), uid)
	if s.live(setup.Object) == nil || s.live(password.Object) == nil {
		t.Error("the chart came back without its install hooks")
	}
}

func TestAKeptWorkloadKeepsItsSecret(t *testing.T) {
	s := openShop(t, 1)
	password := s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: password, namespace: NS}}`)
	s.applied(s.release(s.app(s.workload("StatefulSet", "db", "", readsPassword), password)))
	s.reports(s.release(s.app()), wire.StateHealthy, "Secret/"+s.name+"/password")
	allowed := s.app()
	allowed.Guards = wire.Guards{AllowDelete: []string{"StatefulSet"}, MaxDeletePercent: 100}
	if s.live(password) == nil {
		t.Fatal("the Secret was deleted")
	}
	s.applied(s.release(allowed))
	if s.live(password) != nil {
		t.Error("the Secret outlives its StatefulSet")
	}
}
