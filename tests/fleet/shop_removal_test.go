package fleet_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	queueDefinition = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: queues.example.com},
  spec: {group: example.com, scope: Namespaced, names: {kind: Queue, plural: queues},
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}
`
	// The test clears finalizers in the place of this operator.
	queueOperator = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s, labels: {role: operator}}, spec: {selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: "%s/shop/till:1"}]}}}}
`
	finalizedQueue = "{apiVersion: example.com/v1, kind: Queue, metadata: {name: %s, finalizers: [example.com/drain]}}\n"
	denyAll        = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}, policyTypes: [Ingress]}}\n"
	awaitsDrain    = "Queue/shop/%s is being deleted, and waits for the finalizer example.com/drain"
)

// Operators outlive their objects, a stuck finalizer is reported, and no finalizer keeps the shop closed.
func TestShopRemovesOperatorsLast(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true})
	s.logf("the warnings of a new shop:\n%s", s.inShopNamespace("get", "events", "-A", "--field-selector", "type=Warning"))
	operator := func(name string) string { return fmt.Sprintf(queueOperator, name, s.hub.address) }
	finalize := func(name string) {
		s.inShopNamespace("patch", "queue", name, "--type", "merge", "-p", `{"metadata":{"finalizers":null}}`)
	}
	wantOperators := func(want string) {
		t.Helper()
		if got := s.inShopNamespace("get", "deployments", "-l", "role=operator", "-o", "jsonpath={.items[*].metadata.name}"); got != want {
			t.Errorf("the site has the operators %q, want %q", got, want)
		}
	}
	s.work.commit("Add queues", map[string]string{
		"apps/crds/app.yaml": "{}\n", "apps/crds/crd.yaml": queueDefinition,
		"apps/broker/app.yaml": "{}\n", "apps/broker/operator.yaml": operator("broker"),
		"apps/queues/app.yaml": "dependsOn: [crds, broker]\n", "apps/queues/operator.yaml": operator("queues"),
		"apps/queues/queue.yaml": fmt.Sprintf(finalizedQueue, "orders"),
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)

	s.work.git("rm", "-qr", "apps/queues", "apps/broker")
	s.work.git("commit", "-qm", "Remove queues")
	s.release = s.work.push()
	s.hubSays("queues: .*"+fmt.Sprintf(awaitsDrain, "orders"), "fleet", "status")
	s.hubSays(`(?s)Verdict: can trade.*broker +progressing .*the app queues depends on it`, "fleet", "site", "show", shopName)
	wantOperators("broker queues")
	finalize("orders")
	s.awaitTrading(shopName)
	wantOperators("")

	s.work.commit("Close the shop", map[string]string{
		"apps/lock/app.yaml": "strategy: {progressDeadline: 30m}\n", "apps/lock/operator.yaml": operator("lock"),
		"apps/lock/queue.yaml": fmt.Sprintf(finalizedQueue, "stuck"), "apps/lock/policy.yaml": denyAll,
	})
	s.work.push()
	s.awaitShown(shopName, "Verdict: cannot trade")
	closed := time.Now()
	s.awaitShown(shopName, "Verdict: can trade")
	s.awaitSelling()
	s.logf("the shop sells again after %s", time.Since(closed).Round(time.Second))
	s.hubSays(`lock +rolledBack .*terminating: Queue/shop/stuck`, "fleet", "site", "show", shopName)
	wantOperators("")

	s.work.git("revert", "--no-edit", "HEAD")
	s.release = s.work.push()
	s.hubSays("lock: warning: "+fmt.Sprintf(awaitsDrain, "stuck"), "fleet", "status")
	s.hubSays("app lock: Queue/shop/stuck", "fleet", "alerts")
	finalize("stuck")
	eventually(t, time.Minute, "the end of the warning", func() error {
		if status := s.hub.atoll("fleet", "status"); strings.Contains(status, "Queue/") || strings.Contains(status, "lock is removed") {
			return errors.New(status)
		}
		return nil
	})
	s.wantAllSales()
}
