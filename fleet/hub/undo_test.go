package hub_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

func TestUndoSkipsAReleaseThatFailedEverywhere(t *testing.T) {
	const count = 3
	sites := simulate(t, "skips", count)
	c := fleetClone(t, "skipper")
	push := func(text string, settled api.SiteCounts) string {
		t.Helper()
		c.commit(text, map[string]string{"skips/app.yaml": "targets: [{sites: wave=skips}]\n", "skips/config.yaml": waveConfig(text)})
		name := c.release()
		settled.Sites = count
		eventually(t, name+" settles", func() string {
			r := getRollout(t, name)
			// Only a resume approves such a release. Sites that got it in the second of its approval would count as late.
			if r.Spec.Hold && r.Status.State == api.RolloutHalted && time.Since(r.Status.Since.Time) > 2*time.Second {
				steer(t, name, map[string]any{"hold": false})
			}
			if st := r.Status; st.Totals != settled || st.State != api.RolloutDone {
				return fmt.Sprintf("%+v", st)
			}
			return ""
		})
		return name
	}
	good := push("good", api.SiteCounts{Healthy: count})
	before := fmt.Sprint(sites.Running("skips"))
	crashing := push("broken-on-purpose", api.SiteCounts{RolledBack: count})
	last := push("sells-nothing", api.SiteCounts{Healthy: count})

	st := getRollout(t, last).Status
	if st.Previous != crashing || st.UndoTarget != good || !strings.Contains(st.UndoNote, crashing+" (failed at 3 sites)") || st.PeakHealthy != count {
		t.Fatalf("after %s and %s: %+v", good, crashing, st)
	}
	steer(t, last, map[string]any{"undo": st.UndoTarget, "reason": "sales fail"})
	eventually(t, "the good release is healthy again", func() string {
		if st, now := getRollout(t, last).Status, fmt.Sprint(sites.Running("skips")); now != before || st.State != api.RolloutUndone || st.Totals.Healthy != count {
			return fmt.Sprintf("%s: %+v", now, st)
		}
		return ""
	})
}

func TestAnUndoneRemovalStaysUndone(t *testing.T) {
	shop := joinShop(t, "keeps-ledger", "ledger")
	c := fleetClone(t, "remover")
	push := func(text string) string {
		c.commit(text, map[string]string{"notice/app.yaml": "{}\n", "notice/m.yaml": keptMap("notice", text)})
		name := c.release()
		shop.runs("notice", text)
		return awaitRollout(t, name, api.RolloutDone).Name
	}
	c.write(map[string]string{"ledger/app.yaml": "{}\n", "ledger/m.yaml": keptMap("ledger", "sales")})
	first := push("with-ledger")
	c.git("rm", "-qr", "ledger")
	removal := push("without-ledger")
	steer(t, removal, map[string]any{"undo": first, "reason": "removed by mistake"})
	for _, text := range []string{"unrelated", "another"} {
		shop.runs("ledger", "sales")
		push(text)
		awaitRollout(t, removal, api.RolloutUndone)
	}
	shop.runs("ledger", "sales")
	steer(t, removal, map[string]any{"undo": "", "hold": false, "reason": "remove it after all"})
	eventually(t, "the ledger goes", func() string {
		if d, err := shop.now(); err != nil || len(d.Apps) != 1 {
			return fmt.Sprint(d.Apps, err)
		}
		return ""
	})
	awaitRollout(t, removal, api.RolloutDone)
}
