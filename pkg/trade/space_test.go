package trade_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestFullVolumes(t *testing.T) {
	short := func(f *trade.Facts, i int, full bool) {
		f.Volumes[i].Full, f.Volumes[i].Shortage = full, &volumeapi.Problem{Cause: "short"}
	}
	for _, row := range []struct {
		name   string
		change func(*trade.Facts)
		want   string
	}{
		{"nearly full", func(f *trade.Facts) { short(f, 0, false) }, "AtRisk VolumeFull"},
		{"two full", func(f *trade.Facts) { short(f, 0, true); short(f, 1, true) },
			"CannotTrade VolumeFull volume shop/data is short; volume shop/labels is short"},
		{"of an unmarked app", func(f *trade.Facts) { short(f, 1, true) }, "AtRisk VolumeFull"},
		{"of the only app", func(f *trade.Facts) { short(f, 1, true); f.Apps, f.Checks = f.Apps[1:2], nil }, "CannotTrade VolumeFull"},
		{"of an app that is not needed", func(f *trade.Facts) { short(f, 1, true); f.Apps[1].Need = trade.NotNeeded }, "CanTrade"},
		{"without a pod", func(f *trade.Facts) { short(f, 1, true); f.Apps[1].Claims = nil }, "AtRisk VolumeFull"},
		{"a read-only local disk", func(f *trade.Facts) {
			f.Volumes, f.Claims = nil, make([]corev1.PersistentVolumeClaim, 2)
			f.Claims[0].Namespace, f.Claims[0].Name = "shop", "data"
			f.Claims[0].Status.Conditions = []corev1.PersistentVolumeClaimCondition{
				{Type: claimstatus.DiskProblem, Status: corev1.ConditionTrue, Reason: claimstatus.ReadOnly, Message: "read-only"},
			}
		}, "CannotTrade VolumeUnavailable volume shop/data is read-only"},
	} {
		f := shop()
		row.change(&f)
		v := trade.Decide(f)
		if got := fmt.Sprintln(v.State, v.Cause().Cause, v.Text()); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}
