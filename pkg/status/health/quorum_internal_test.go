package health

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/status"
)

func TestConsequencesOfLostServersAreFolded(t *testing.T) {
	var (
		quorum = remedy.Wrap(datastore.ErrNoQuorum, "switch on")
		fenced = fencedError{remedy.Wrap(errors.New("pods paused"), "repair")}
		copies = fmt.Errorf("not copied: %w", peerDownError{remedy.Wrap(errors.New("timeout"), "wait")})
		other  = errors.New("slow disk")
	)
	for _, row := range []struct {
		name  string
		state string
		errs  []error
		want  []string
	}{
		{"no quorum", "unknown", []error{other, copies, fenced, quorum}, []string{"the site has no quorum/switch on", "pods paused/switch on", "slow disk/"}},
		{"a silent server", "silent", []error{copies, other}, []string{"slow disk/"}},
		{"no cause is known", "unknown", []error{copies, fenced}, []string{"not copied: timeout/wait", "pods paused/repair"}},
	} {
		var got []string
		for _, p := range sourceProblems([]source{{status.Degraded, func() []error { return row.errs }}}, []status.Server{{State: row.state}}) {
			got = append(got, p.Text+"/"+p.Remedy)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}

func TestExpiredLease(t *testing.T) {
	renewed, seconds := metav1.NowMicro(), int32(40)
	lease := coordinationv1.LeaseSpec{RenewTime: &renewed, LeaseDurationSeconds: &seconds}
	for age, want := range map[time.Duration]int{-time.Hour: 0, 40 * time.Second: 0, 41 * time.Second: 1} {
		if got := expiredLease(lease, renewed.Add(age)); len(got) != want {
			t.Errorf("after %s: %v", age, got)
		}
	}
}
