package site_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A packaged manifest cannot be applied while its namespace is being deleted. The rest of the node must still start.
func TestServerStartsBesideATerminatingNamespace(t *testing.T) {
	tier.Full(t, time.Minute)
	l := lab.New(t, lab.Options{Nodes: 1, Images: archives(t), Binary: os.Getenv(envBinary)})
	n := l.Site(1).Node(1)
	must(t, l.Up(within(t, 120*time.Second, "the site coming up")))
	awaitRoles := func(present bool) {
		eventually(t, 2*time.Minute, "a change of the ingress's roles", func(context.Context) error {
			roles := try(t, n, "atoll", "kubectl", "-n", "atoll-ingress", "get", "roles", "-o", "name")
			if strings.Contains(roles, "atoll:ingress-node") != present {
				return errors.New("the roles are: " + roles)
			}
			return nil
		})
	}
	awaitRoles(true)
	apply(t, n, "{apiVersion: v1, kind: ConfigMap, metadata: {name: stuck, namespace: atoll-ingress, finalizers: [example.com/stuck]}}\n")
	on(t, n, "atoll", "kubectl", "delete", "namespace", "atoll-ingress", "--wait=false")
	awaitRoles(false)

	// Without its record the server applies every manifest anew, as it does after an upgrade that changes them.
	on(t, n, "atoll", "kubectl", "-n", "kube-system", "delete", "configmap", "atoll-manifests")
	must(t, n.Restart(within(t, 60*time.Second, "the restart")))
	wantStatus(t, 30*time.Second, n, "wait until the namespace is gone")
	apply(t, n, deployment("web", 1))
	awaitPods(t, 60*time.Second, n, "web", 1, n)

	on(t, n, "atoll", "kubectl", "-n", "atoll-ingress", "patch", "configmap", "stuck", "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
	awaitRoles(true)
}
