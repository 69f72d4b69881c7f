package agent_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestSecretVariables(t *testing.T) {
	s := openShop(t, 1)
	ns, to := s.name, checktest.Must(secrets.NewVariableEncrypter([]string{s.hub.Secrets.Recipient()}))
	given := func(value string) map[string]any { return map[string]any{"key": to.Encrypt(s.name, "key", value)} }
	app := func(more ...map[string]any) wire.Bundle {
		b := bundle("pos", agenttest.Namespace(ns), map[string]any{
			"apiVersion": "v1", "kind": "Secret", "metadata": map[string]any{"name": "till", "namespace": ns},
			"stringData": map[string]any{"key": "${key}", "url": "db://till:${key}@db"},
		})
		b.Objects, b.Variables = append(b.Objects, more...), map[string]wire.Variable{"key": {Type: wire.TypeString, Secret: true}}
		return b
	}
	expect := func(when, want string) {
		t.Helper()
		s.eventually("the right Secret "+when, func() bool { // a report names the bundle, and not the variables
			data := s.secret(ns, "till").Data
			return string(data["key"]) == want && string(data["url"]) == "db://till:"+want+"@db"
		})
	}
	const awkward = "it's \"${key}\"\n$${ \\n"
	s.applied(s.hub.Push(t, s.name, given("first"), app()))
	expect("at first", "first")
	good := given(awkward)
	s.applied(s.hub.Push(t, s.name, good, app()))
	expect("after a change", awkward)
	s.applied(s.hub.Push(t, s.name, good, app(agenttest.ConfigMap(ns, "till", nil))))
	expect("with another bundle", awkward)

	bad := app(agenttest.ConfigMap(ns, "till", nil))
	bad.Health = []wire.HealthRule{{Name: "never", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: ns, Name: "till", Healthy: "false", Failed: "true"}}}
	s.hub.Push(t, s.name, given("of-the-bad-one"), bad)
	s.await("pos", wire.StateRolledBack)
	expect("after a rollback", awkward)

	s.hub.Push(t, s.name, given("hunter2"), app(agenttest.ConfigMap(ns, "leak", map[string]any{"key": "${key}"})))
	s.eventually("the refusal of a secret in a ConfigMap", func() bool {
		st, _ := s.hub.State(s.name, "pos")
		return strings.Contains(st.Text, "may stand only under stringData")
	})
	expect("after a refusal", awkward)
}
