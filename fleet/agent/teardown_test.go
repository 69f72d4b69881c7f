package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

const drainWait = "is being deleted, and waits for the finalizer example.com/drain"

// operated is a site with the manifests of an operator. The test clears finalizers in the operator's place.
type operated struct {
	*shop
	definition, operator, queue wire.Manifest
}

func withOperator(s *shop) operated {
	s.hub.ListKept()
	o := operated{shop: s, operator: s.workload("Deployment", "operator", "", "")}
	o.definition = s.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: queues.%s.example},
  spec: {group: %[1]s.example, scope: Namespaced, names: {kind: Queue, plural: queues},
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`, s.name)
	o.queue = s.manifest(`{apiVersion: %s.example/v1, kind: Queue, metadata: {name: orders, namespace: NS, finalizers: [example.com/drain]}}`, s.name)
	return o
}

// appOf has a deadline that no test reaches, and a ConfigMap of its own name.
func (o operated) appOf(name string, objects ...wire.Manifest) wire.Bundle {
	b := o.configApp(name, name)
	b.Objects, b.Guards.MaxDeletePercent, b.Progress.Deadline = append(b.Objects, objects...), 100, time.Hour
	return b
}

func (o operated) finalize() {
	client, name := o.resource(o.queue)
	_, err := client.Patch(o.t.Context(), name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
	checktest.NoError(o.t, err)
}

func (o operated) tells(app, part string) (st wire.AppStatus) {
	o.t.Helper()
	o.eventually(fmt.Sprintf("%s says %q", app, part), func() bool {
		st, _ = o.hub.State(o.name, app)
		return strings.Contains(st.Text, part)
	})
	return st
}

// operatorGoesLast checks that an app says why its operator stays, and that the operator goes after the finalizer.
func (o operated) operatorGoesLast(app, why string) {
	o.t.Helper()
	o.tells(app, why)
	o.eventually("the Queue is terminating", func() bool { return o.live(o.queue).GetDeletionTimestamp() != nil })
	if o.live(o.operator) == nil {
		o.t.Fatal("the operator has gone before its object")
	}
	o.finalize()
	o.exists(false, o.operator, o.queue)
}

func TestTeardownOfOneApp(t *testing.T) {
	o := withOperator(openShop(t, 2))
	full := o.appOf("pos", o.definition, o.operator, o.queue)
	o.applied(o.release(full))
	o.release(o.appOf("pos", o.definition))
	o.operatorGoesLast("pos", "warning: Queue/"+o.name+"/orders "+drainWait)
	o.eventually("the warning ends", func() bool { return o.await("pos", wire.StateHealthy).Text == "" })

	full.Guards.AllowDelete = []string{"CustomResourceDefinition"}
	o.applied(o.release(full))
	o.release()
	o.tells("pos", drainWait)
	o.boxes[0].leads.Store(0)
	o.boxes[1].leads.Store(2)
	o.eventually("the next leader waits too", func() bool {
		apps := o.boxes[1].Status().Apps
		return len(apps) == 1 && strings.Contains(apps[0].Text, drainWait)
	})
	o.operatorGoesLast("pos", drainWait)
	o.exists(false, o.definition)
	o.eventually("nothing is listed", func() bool { _, has := o.hub.State(o.name, "pos"); return !has })
}

func TestTeardownBetweenApps(t *testing.T) {
	o := withOperator(openShop(t, 1))
	role := o.object("rbac.authorization.k8s.io/v1 Role", "operator", "")
	crds, operator, user := o.appOf("crds", o.definition), o.appOf("operator", o.operator, role), o.appOf("user", o.queue)
	dependent := user
	dependent.DependsOn = []string{"operator"}
	for _, row := range []struct {
		name  string
		user  wire.Bundle
		after []wire.Bundle
		why   string
	}{
		{"both are removed", user, nil, drainWait},
		{"with dependsOn", dependent, nil, "the app user depends on it"},
		{"the user is pruned", user, []wire.Bundle{o.appOf("user")}, drainWait},
		{"both are pruned", dependent, []wire.Bundle{o.appOf("operator"), dependingOn("operator", o.appOf("user"))}, drainWait},
	} {
		t.Log(row.name)
		o.applied(o.release(crds, operator, row.user))
		o.release(append([]wire.Bundle{crds}, row.after...)...)
		o.operatorGoesLast("operator", row.why)
	}
}

func dependingOn(app string, b wire.Bundle) wire.Bundle {
	b.DependsOn = []string{app}
	return b
}

// The till's workload must not wait for the Queue, whose app waits for the till.
func TestTeardownOfAChain(t *testing.T) {
	o := withOperator(openShop(t, 1))
	till := o.workload("Deployment", "till", "", "")
	o.applied(o.release(o.appOf("operator", o.definition, o.operator), o.appOf("queues", o.queue), dependingOn("queues", o.appOf("till", till))))
	o.release()
	o.tells("queues", drainWait)
	o.exists(false, till)
	o.operatorGoesLast("operator", drainWait)
}

func TestTeardownBeyondTheManifests(t *testing.T) {
	o := withOperator(openShop(t, 1))
	app := o.appOf("pos", o.definition, o.operator)
	o.applied(o.release(app))
	o.create(o.queue)
	o.deleteByHand(o.queue)
	o.release()
	o.operatorGoesLast("pos", drainWait)
	o.keeps(1)

	app.Hooks = []wire.Hook{{Events: []wire.HookEvent{wire.PostInstall}, Object: o.queue}}
	o.applied(o.release(app))
	o.release()
	o.operatorGoesLast("pos", drainWait)
}

func TestTeardownPastTheDeadline(t *testing.T) {
	o := withOperator(openShop(t, 1))
	app := o.appOf("pos", o.definition, o.operator, o.queue)
	app.Progress.Deadline, app.Guards.AllowDelete = 4*time.Second, []string{"CustomResourceDefinition"}
	o.applied(o.release(app))
	uid := o.live(o.definition).GetUID()
	o.release()
	o.keeps(2)
	if st := o.tells("pos", drainWait); !strings.Contains(st.Warning(), "/orders") || o.live(o.operator) != nil {
		t.Errorf("the hub is told %+v; the site has %v", st, o.live(o.operator))
	}
	untouched(t, o.live(o.definition), uid)

	// The manual's remedy: a revert brings the operator back.
	back := o.release(app)
	o.exists(true, o.operator)
	o.finalize()
	o.applied(back)
	o.eventually("the warning ends", func() bool { return o.await("pos", wire.StateHealthy).Text == "" })
}

func TestTeardownInATradeRollback(t *testing.T) {
	o := withOperator(openShop(t, 1))
	o.judgeTrade()
	routes, signs := o.appOf("route", o.definition), o.appOf("signs")
	o.applied(o.release(routes))
	o.applied(o.release(routes, o.appOf("signs", o.queue, o.settings("1"))))
	pruned := o.release(signs, routes)
	if st := o.tells("signs", "not deleted yet: ConfigMap/"); st.State != wire.StateProgressing {
		t.Errorf("a release passes before its last deletion: %+v", st)
	}
	o.finalize()
	o.applied(pruned)

	o.release(routes, signs, o.appOf("firewall", o.queue))
	o.awaitTradeRollback("firewall")
	o.tells("firewall", drainWait)
}

func TestTeardownExcusesNoOutage(t *testing.T) {
	r := newWorkerRig(t)
	o := withOperator(r.shop)
	first := r.push(o.appOf("pos", o.definition, o.operator, o.queue))
	r.says(wire.StateHealthy, "")
	r.assign(nil)
	r.says(wire.StateProgressing, drainWait)
	r.reaches(probation.Blocked)
	r.closed.Store(true)
	o.exists(false, o.operator)
	r.reaches(probation.Started)

	r.takeBack(first)
	o.exists(true, o.operator)
	r.says(wire.StateProgressing, drainWait)
	r.reaches(probation.Blocked)
}
