package release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestWhatARestoredHubCannotSeeInBundles(t *testing.T) {
	for name, row := range map[string]struct {
		team     string
		phase    api.Phase
		accepted int64
		want     string
	}{
		"offline":                                  {"", api.PhaseAway, 101, "1 site has not reported"},
		"connected, before its report":             {"", api.PhaseConnected, 101, "1 site has not reported"},
		"newer variables, and a team pushes":       {"pos", api.PhaseConnected, 200, "1 site would lose"},
		"newer variables, and the platform pushes": {"", api.PhaseConnected, 200, "<nil>"},
	} {
		loss := restoreLoss{team: row.team}
		loss.add(&sites.Seat{Phase: row.phase, Generation: 100, Accepted: row.accepted})
		if got := fmt.Sprint(loss.refusal()); !strings.Contains(got, row.want) {
			t.Errorf("%s: %s, want %s", name, got, row.want)
		}
	}
}

func TestUnblockingCoversOneRestore(t *testing.T) {
	at := metav1.Unix(2000, 0)
	for name, row := range map[string]struct {
		assigned, accepted int64
		want               bool
	}{
		"this restore":                      {1000, 1500, true},
		"the site has got a release since":  {1000, 3000, false},
		"an offline site in a later backup": {2500, 1001, false},
	} {
		if got := unblocked(&sites.Seat{ToldAt: time.Unix(row.assigned, 0), Accepted: row.accepted}, &at); got != row.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
