package e2e_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestAnAgentsDiskFaultReachesTheVerdict(t *testing.T) {
	tier.Soak(t, time.Minute)
	l := newLab(t, lab.Options{Nodes: 2, Servers: 1, DiskMB: 900})
	must(t, l.Up(within(t, settle, "starting")))
	server, agent := l.Site(1).Node(1), l.Site(1).Node(2)
	working(t, agent)
	onNode(t, agent, "mount", "-o", "remount,errors=continue", "/var")
	must(t, agent.FailDisk())
	eventually(t, settle, "both nodes naming the error", func(ctx context.Context) error {
		r, err := report(ctx, server)
		if err == nil && !strings.Contains(r.Trade.Text(), "on "+agent.Hostname()+", the file system") {
			err = errors.New(r.Trade.Text())
		}
		return errors.Join(err, reportMentions(ctx, agent, "has recorded 1 error"))
	})
}
