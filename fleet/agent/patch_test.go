package agent_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestSiteCarriesItsSecretsOver(t *testing.T) {
	s := openShop(t, 1)
	s.hub.CarrySecrets()
	ns := s.name
	encrypted := func(name, password string) wire.Manifest {
		const text = "apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: %s}\nstringData: {password: %s}\n"
		return s.hide(fmt.Sprintf(text, name, ns, password), "")
	}
	has := func(name, password string) bool {
		o := s.secret(ns, name)
		return o != nil && string(o.Data["password"]) == password
	}
	base := bundle("base", agenttest.Namespace(ns), encrypted("ledger", "never-changes"))
	first, second := encrypted("till", "first"), encrypted("till", "second")
	for i, step := range []struct {
		name     string
		secret   wire.Manifest
		password string
		fetches  int64
	}{
		{"the first release", first, "first", 1},
		{"only another object changes", first, "first", 1},
		{"and changes again", first, "first", 1},
		{"the patch lacks a changed secret", second, "second", 2},
		{"the new secret stays", second, "second", 2},
	} {
		pos := bundle("pos", step.secret, agenttest.ConfigMap(ns, fmt.Sprint("version-", i), nil))
		pos.DependsOn = []string{"base"}
		s.applied(s.hub.Push(t, s.name, nil, base, pos))
		if !has("till", step.password) || s.hub.Fetches() != step.fetches {
			t.Fatalf("%s: %d fetches, want %d; the Secret is %v", step.name, s.hub.Fetches(), step.fetches, s.secret(ns, "till"))
		}
	}

	s.hub.Stop()
	s.boxes[0].stop()
	if err := s.api.kube.CoreV1().Secrets(ns).DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	s.start(s.boxes[0], 0)
	s.eventually("restored from the disk, without a hub", func() bool { return has("till", "second") && has("ledger", "never-changes") })
}
