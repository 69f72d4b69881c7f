package agent_test

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// After a revocation the secrets are replaced, so a readmitted site usually has a release that waits.
func TestReadmittedSiteOnHoldKeepsItsSecrets(t *testing.T) {
	s := openShop(t, 1)
	ns, kv := s.name, agent.NewKV(s.api.etcd, s.prefix)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	push := func(password string) wire.Desired {
		text := "apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: " + ns + "}\nstringData: {password: " + password + "}\n"
		return s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), s.hide(text, "")))
	}
	await := func(password string) {
		t.Helper()
		s.eventually("the password is "+password, func() bool {
			o := s.secret(ns, "till")
			return o != nil && string(o.Data["password"]) == password
		})
	}
	s.applied(push("stolen"))
	check(agent.SetHold(t.Context(), kv, &wire.Hold{Reason: "stocktaking"}))
	s.boxes[0].stop()
	_, err := s.hub.Enrol.Revoke(t.Context(), s.name, "a node was stolen", false)
	check(err)
	push("replaced")
	s.token = s.hub.Token(t, s.name)
	s.start(s.boxes[0], 0)
	s.awaitWait("pos", wire.WaitHold)

	s.boxes[0].stop() // so that no opened secret is left in memory
	check(s.api.kube.CoreV1().Secrets(ns).Delete(t.Context(), "till", metav1.DeleteOptions{}))
	s.start(s.boxes[0], 0)
	await("stolen")
	check(agent.SetHold(t.Context(), kv, nil))
	await("replaced")
}
