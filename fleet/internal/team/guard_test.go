package team_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// The agent's tests compare Check with a real API server.

func loyalty() *api.Team {
	return &api.Team{ObjectMeta: metav1.ObjectMeta{Name: "loyalty"}, Spec: api.TeamSpec{
		Namespaces: []string{"loyalty"}, Hosts: []string{"*.shop.example"}, Ports: []int32{8443},
		Quota: map[string]string{"requests.cpu": "1", "limits.memory": "2Gi"},
	}}
}

func TestGuardDependsOnBoundsOnly(t *testing.T) {
	moved := loyalty()
	moved.Spec.Sites, moved.Spec.Variables = "region=eu", []string{"currency"}
	first, err := team.Guard(loyalty())
	second, _ := team.Guard(moved)
	if err != nil || !bytes.Equal(first, second) || bytes.Contains(first, []byte("${")) {
		t.Fatalf("%v:\n%s", err, first)
	}
	if want := "default:\n      memory: 256Mi\n    defaultRequest:\n      cpu: 31m\n      memory: 64Mi\n"; !bytes.Contains(first, []byte(want)) {
		t.Errorf("no defaults for containers in\n%s", first)
	}
	objects, _ := team.Objects(moved)
	if got, err := team.Guarded(objects...); err != nil || !reflect.DeepEqual(got, loyalty()) {
		t.Errorf("the guard is of %+v: %v", got, err)
	}
}

// A site of 0.6 reads no LAN, and must expect the same answer from the policy. A guest's guard is made from Guarded.
func TestTheLANIsNoPartOfTheProbe(t *testing.T) {
	printing := loyalty()
	printing.Spec.LAN = []string{"any:9100", "10.8.0.0/16"}
	if team.ProbeAnswer(printing) != team.ProbeAnswer(loyalty()) {
		t.Error("the answer has changed")
	}
	objects, _ := team.Objects(printing)
	if got, err := team.Guarded(objects...); err != nil || !reflect.DeepEqual(got, printing) {
		t.Errorf("the guard is of %+v: %v", got, err)
	}
}

func TestCheckNamesKeysAndLeavesVariablesToTheSite(t *testing.T) {
	const service, ingress = "apiVersion: v1\nkind: Service\n", "apiVersion: networking.k8s.io/v1\nkind: Ingress\n"
	pod := func(resources string) string {
		return "apiVersion: v1\nkind: Pod\nspec: {containers: [{name: a, resources: " + resources + ", securityContext: {runAsNonRoot: true, " +
			"allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}}]}"
	}
	for text, want := range map[string]string{
		pod("{limits: {memory: 4Gi}}"):                                            "spec.containers.0.resources.limits.memory",
		pod("{requests: {cpu: 2}}"):                                               "spec.containers.0.resources.requests.cpu",
		pod("{limits: {cpu: 2}}"):                                                 "spec.containers.0.resources.limits.cpu",
		pod("{requests: {cpu: 1}, limits: {cpu: 2, memory: 2Gi}}"):                "",
		service + "spec: {type: LoadBalancer, ports: [{port: 8443}, {port: 80}]}": "spec.ports.1.port",
		service + `spec: {type: LoadBalancer, ports: [{port: "${port}"}]}`:        "",
		ingress + `spec: {rules: [{host: "${site}.example"}, {host: a.example}]}`: "spec.rules.1.host",
		ingress + "spec: {}":                                                      "spec.rules",
	} {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(text), &o.Object); err != nil {
			t.Fatal(err)
		}
		o.SetNamespace("loyalty")
		var paths []string
		for _, p := range team.Check(loyalty(), o) {
			paths = append(paths, strings.Join(p.Path, "."))
		}
		if got := strings.Join(paths, " "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, kind := range []string{"batch/v1, kind: CronJob", "rbac.authorization.k8s.io/v1, kind: Role", "v1, kind: Pod"} {
		f.Add(fmt.Sprintf("{apiVersion: %s, metadata: {namespace: loyalty}, spec: [1], rules: [{verbs: [x], nonResourceURLs: [/]}]}", kind))
	}
	f.Fuzz(func(t *testing.T, text string) {
		o := &unstructured.Unstructured{}
		if yaml.Unmarshal([]byte(text), &o.Object) != nil {
			return
		}
		for _, p := range append(team.Check(loyalty(), o), team.Advise(loyalty(), o)...) {
			if len(p.Path) == 0 || p.Text == "" || p.Try == "" {
				t.Errorf("incomplete: %+v", p)
			}
		}
		_, _ = team.Guarded(o.Object) // must not panic
	})
}

// A site of 0.4 reads the bounds without their kinds, and waits for the answer that it computes from those.
func TestKindsKeepTheProbeOfOlderSites(t *testing.T) {
	granted := loyalty()
	granted.Spec.Kinds = []string{"monitors.example.com"}
	objects, err := team.Objects(granted)
	if err != nil || !strings.Contains(fmt.Sprint(objects), team.ProbeAnswer(loyalty())) {
		t.Errorf("the policy has another answer: %v", err)
	}
	got, err := team.Guarded(objects...)
	if err != nil || !reflect.DeepEqual(got, granted) {
		t.Errorf("the guard is of %+v: %v", got, err)
	}
}

func TestATeamHasOnlyItsOwnNamesInASitesZone(t *testing.T) {
	const hosts = "a.loyalty.oslo.atoll.internal *.loyalty.oslo.atoll.internal db.shop.oslo.atoll.internal " +
		"loyalty.oslo.atoll.internal a.loyalty.shop.oslo.atoll.internal a.loyalty.atoll.internal *.oslo.atoll.internal " +
		"*.internal a.atolls.internal a.atoms.internal shops.internal"
	for grant, want := range map[string]string{
		team.OwnHosts: "a.loyalty.oslo.atoll.internal *.loyalty.oslo.atoll.internal",
		"*.internal":  "a.loyalty.oslo.atoll.internal *.loyalty.oslo.atoll.internal *.internal a.atolls.internal a.atoms.internal shops.internal",
		"*.example":   "",
	} {
		granted := loyalty()
		granted.Spec.Hosts = []string{grant}
		got := slices.DeleteFunc(strings.Fields(hosts), func(host string) bool { return !team.HasHost(granted, host) })
		if strings.Join(got, " ") != want {
			t.Errorf("%s allows %v", grant, got)
		}
	}
}

func TestAGrantOfAllInternalKeepsServedHosts(t *testing.T) {
	granted := loyalty()
	granted.Spec.Hosts = []string{"*.internal"}
	for host, want := range map[string]string{
		"points.internal": "", "a.loyalty.oslo.atoll.internal": "",
		"points.atoll.internal": "warned", "points.oslo.atoll.internal": "warned", "a.b.c.oslo.atoll.internal": "warned",
		"db.shop.oslo.atoll.internal": "refused", "*.shop.oslo.atoll.internal": "refused", "points.example": "refused",
		"a.loyalty.${site}.atoll.internal": "", "db.shop.${site}.atoll.internal": "warned", "till.${site}.example": "warned", "${host}": "",
	} {
		o := &unstructured.Unstructured{}
		text := fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: loyalty}, spec: {rules: [{host: %q}]}}", host)
		if err := yaml.Unmarshal([]byte(text), &o.Object); err != nil {
			t.Fatal(err)
		}
		got := strings.Repeat("refused", len(team.Check(granted, o))) + strings.Repeat("warned", len(team.Advise(granted, o)))
		if got != want || team.MayPublish(granted, o) != (want != "refused") {
			t.Errorf("%s is %q, want %q", host, got, want)
		}
	}
}
