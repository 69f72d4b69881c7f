package servicelb_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/network/servicelb"
)

func TestThePlatformWinsAPort(t *testing.T) {
	for name, row := range map[string]struct{ platform, team, want string }{
		"the same port":            {"8443", "8443", servicelb.PortTaken},
		"another protocol":         {"8443/UDP", "8443", servicelb.Assigned},
		"the team's node port":     {"30080", "8443:30080", servicelb.Assigned},
		"the platform's node port": {"80:30080", "30080", servicelb.PortTaken},
	} {
		older := with(service("a/points", 9, row.team), condition(servicelb.Assigned))
		older.Labels = map[string]string{owner.TeamLabel: "loyalty"}
		got := servicelb.Assign([]*corev1.Service{older, service("b/till", 1, row.platform)}, three(), nil, nil)
		if got[servicelb.Key{Namespace: "b", Name: "till"}].Reason != servicelb.Assigned || got[servicelb.Key{Namespace: "a", Name: "points"}].Reason != row.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestAHandMadeServiceInATeamsNamespaceGivesWay(t *testing.T) {
	till := service("a/till", 1, "8443")
	till.Labels = map[string]string{owner.AppLabel: "till"}
	r := newRig(t, node("n1", true, "10.0.0.1"), till, with(service("a/points", 9, "8443"), condition(servicelb.Assigned)),
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "a", Labels: map[string]string{owner.TeamLabel: "loyalty"}}})
	r.untilAddresses("a/till", "10.0.0.1")
	r.untilAddresses("a/points", "")
}
