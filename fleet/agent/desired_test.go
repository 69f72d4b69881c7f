package agent_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestSiteSplitsJoinedSecrets(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	app := func(name string) wire.Bundle {
		const text = "apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: %s}\nstringData: {password: of-%[1]s}\n"
		b := bundle(name, s.hide(fmt.Sprintf(text, name, ns), ""))
		b.DependsOn = []string{"base"}
		return b
	}
	has := func(name string) bool {
		o := s.secret(ns, name)
		return o != nil && string(o.Data["password"]) == "of-"+name
	}
	base, till, ledger := bundle("base", agenttest.Namespace(ns)), app("till"), app("ledger")

	s.hub.JoinSecrets(s.hub.Secrets.Recipient()) // not the site's key
	s.applied(s.hub.Push(t, s.name, nil, base, till))
	if !has("till") || s.hub.Fetches() != 2 {
		t.Fatalf("with joined secrets that do not open: %d fetches; the Secret is %v", s.hub.Fetches(), s.secret(ns, "till"))
	}
	s.hub.JoinSecrets("")
	s.applied(s.hub.Push(t, s.name, nil, base, ledger, till))
	if !has("ledger") || s.hub.Fetches() != 3 {
		t.Fatalf("%d fetches; the Secret is %v", s.hub.Fetches(), s.secret(ns, "ledger"))
	}

	s.hub.Stop()
	s.boxes[0].stop()
	if err := s.api.kube.CoreV1().Secrets(ns).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	s.start(s.boxes[0], 0)
	s.eventually("restored from the disk, without a hub", func() bool { return has("till") && has("ledger") })
}
