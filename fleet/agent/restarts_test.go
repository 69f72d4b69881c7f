package agent_test

import (
	"context"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func openTradingShop(t *testing.T, servers int) *shop {
	s := openShop(t, servers)
	s.deleteForeignWorkloads()
	s.trade = func(context.Context) wire.Trade { return wire.Trade{State: wire.CanTrade} }
	s.restart(0, 0)
	return s
}

// deleteForeignWorkloads clears what earlier tests have left in the shared API server. No controller gives their
// namespaces a service account, for which each dry run of the site would wait two seconds.
func (s *shop) deleteForeignWorkloads() {
	ctx, apps, all := s.t.Context(), s.api.kube.AppsV1(), metav1.ListOptions{}
	namespaces := map[string]bool{}
	for _, o := range checktest.Must(apps.Deployments("").List(ctx, all)).Items {
		namespaces[o.Namespace] = true
	}
	for _, o := range checktest.Must(apps.StatefulSets("").List(ctx, all)).Items {
		namespaces[o.Namespace] = true
	}
	for _, o := range checktest.Must(apps.DaemonSets("").List(ctx, all)).Items {
		namespaces[o.Namespace] = true
	}
	delete(namespaces, s.name)
	for ns := range namespaces {
		checktest.NoError(s.t, apps.Deployments(ns).DeleteCollection(ctx, metav1.DeleteOptions{}, all))
		checktest.NoError(s.t, apps.StatefulSets(ns).DeleteCollection(ctx, metav1.DeleteOptions{}, all))
		checktest.NoError(s.t, apps.DaemonSets(ns).DeleteCollection(ctx, metav1.DeleteOptions{}, all))
	}
}

// awaitRisk waits until the last server's verdict has, or lacks, a risk in the test's namespace.
func (s *shop) awaitRisk(want bool) {
	s.t.Helper()
	s.eventually("the risk is as wanted", func() bool {
		text, remedy := s.boxes[len(s.boxes)-1].RestartRisk(s.t.Context())
		return want == (strings.Contains(text, "/"+s.name+"/") && remedy != "")
	})
}

func (s *shop) appWith(name, version string, objects ...wire.Manifest) wire.Bundle {
	b := s.configApp(name, name+"-"+version)
	b.Objects, b.Guards.MaxDeletePercent = append(b.Objects, objects...), 100
	return b
}

func TestDeletedSecretFailsItsRelease(t *testing.T) {
	s := openTradingShop(t, 2)
	secret, db := s.dbSecret("password"), s.workload("StatefulSet", "db", "", readsDB)
	s.applied(s.release(s.appWith("config", "1", secret), s.appWith("db", "1", db)))
	s.serviceAccount()
	s.runPods(db)

	// Neither a second push of the app nor a new leader makes the trouble an old one.
	s.release(s.appWith("config", "2"), s.appWith("db", "1", db))
	s.exists(false, secret)
	s.restart(1, 0)
	d := s.release(s.appWith("config", "3"), s.appWith("db", "1", db))
	s.reports(d, wire.StateRolledBack, "pods would not start again: StatefulSet/"+s.name+"/db needs Secret/"+s.name+"/db")
	s.exists(true, secret)
	s.await("db", wire.StateHealthy)
	s.awaitRisk(false)
}

func TestTroubleByHandIsOnlyARisk(t *testing.T) {
	s := openTradingShop(t, 2)
	secret, db := s.dbSecret("password"), s.workload("StatefulSet", "db", "", readsDB)
	s.applied(s.release(s.appWith("db", "1", db)))
	s.serviceAccount()
	s.create(secret)
	s.runPods(db)

	second := s.appWith("db", "2", db)
	d := s.release(second)
	s.exists(true, second.Objects[0])
	s.deleteByHand(secret)
	s.applied(d)
	s.awaitRisk(true)
	s.applied(s.release(s.appWith("db", "3", db)))
	s.create(secret)
	s.awaitRisk(false)
}

func TestStricterNamespaceFailsItsRelease(t *testing.T) {
	s := openTradingShop(t, 1)
	ledger := s.workload("StatefulSet", "ledger", "", "")
	app := s.appWith("zledger", "1", ledger)
	s.applied(s.release(app))
	s.serviceAccount()
	s.runPods(ledger)

	strict := s.appWith("strict", "1")
	strict.Namespace.Labels = map[string]string{"pod-security.kubernetes.io/enforce": "restricted"}
	for _, b := range []wire.Bundle{strict, s.guard(s.team())} {
		s.reports(s.release(b, app), wire.StateRolledBack, "ledger is refused: violates PodSecurity")
		s.eventually("the level is as before", func() bool {
			return s.field(s.object("v1 Namespace", s.name, ""), "metadata", "labels", "pod-security.kubernetes.io/enforce") == ""
		})
	}
}

func TestLowQuotaFailsUnlessItRevokes(t *testing.T) {
	s := openTradingShop(t, 1)
	bounds, till := s.team(), s.object("apps/v1 Deployment", "till", podsWith("replicas: 2,", "", ""))
	push := func() wire.Desired { return s.release(s.guard(bounds), s.teamApp("till", till)) }
	s.applied(push())
	s.serviceAccount()
	s.runPods(till)

	bounds.Spec.Quota["limits.memory"] = "200Mi"
	s.reports(push(), wire.StateRolledBack, "limits.memory would be 281Mi")
	s.eventually("the quota is back", func() bool { return s.field(s.teamQuota(), "status", "hard", "limits.memory") == "2Gi" })
	s.awaitRisk(false)

	bounds.Spec.Ports = nil
	s.applied(push())
	s.awaitRisk(true)
}

func TestOneOfThreeOwnersStrandsPods(t *testing.T) {
	s := openTradingShop(t, 1)
	pos, signs := s.team(), s.team()
	signs.Name += "-signs"
	signs.Spec.Namespaces = []string{signs.Name}
	secret := s.dbSecret("password")
	till := s.object("apps/v1 Deployment", "till", strings.Replace(podsWith("", "", ""), "name: main,", readsDB+" name: main,", 1))
	push := func(version string, objects ...wire.Manifest) wire.Desired {
		board := bundle("zboard", s.object("v1 ConfigMap", "board", "metadata: {namespace: NS-signs}, data: {version: "+version+"}"))
		board.Team, board.DependsOn = signs.Name, []string{s.guard(signs).App}
		return s.release(s.teamApp("pos", objects...), s.guard(pos), s.guard(signs), board)
	}
	s.applied(push("a", till, secret))
	s.serviceAccount()
	s.runPods(till)

	signs.Spec.Ports = nil
	d := push("b", till)
	s.reports(d, wire.StateRolledBack, "pods would not start again")
	s.exists(true, secret)
	s.applied(wire.Desired{Apps: d.Apps[1:]})
}
