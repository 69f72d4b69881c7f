package health_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
)

func TestStatusAnswersWhileTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		disk := make(chan struct{})
		report := health.Bounded(func(context.Context) status.Report {
			calls.Add(1)
			<-disk
			return status.Report{Node: "full"}
		}, func() status.Report { return status.Report{Node: "brief"} })
		for range 20 {
			if r := report(t.Context()); r.Node != "brief" || r.Healthy || !strings.Contains(health.FirstFailure(r.Problems), "disk hangs") {
				t.Fatalf("%+v", r)
			}
		}
		if calls.Load() > 4 {
			t.Errorf("%d calls wait for the disk", calls.Load())
		}
		close(disk)
		synctest.Wait()
		if r := report(t.Context()); r.Node != "full" {
			t.Errorf("after the disk's return: %+v", r)
		}
	})
}

func TestRecoveryIsNotOfferedBesideAQuorum(t *testing.T) {
	problems := []status.Problem{{Remedy: "run `atoll member recover --last-survivor`"}, {Remedy: "free disk space"}}
	health.WithdrawRecovery(&status.Report{Problems: problems})
	if strings.Contains(problems[0].Remedy, "member recover") || problems[1].Remedy != "free disk space" {
		t.Errorf("%+v", problems)
	}
}
