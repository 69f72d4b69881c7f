package team

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	spec := recorder.Fill(api.TeamSpec{Quota: map[string]string{"pods": "7"}})
	recorder.SaveJSON(t, "site/team-policy.json", recorder.Value(Objects(&api.Team{ObjectMeta: metav1.ObjectMeta{Name: "vendor"}, Spec: spec}))(t)[0])
}
