package trade_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestASickServerIsTheCauseOfAFailingCheck(t *testing.T) {
	sickness := trade.Sickness{Cause: "its disk is full", Remedy: "free space", Aside: true, Moved: true}
	verdict := trade.Decide(trade.Facts{
		ExpectedServers: 3, Checks: []trade.Result{{Name: "sale", Outcome: trade.Fails, Error: "timeout"}},
		Servers: []trade.Server{{Name: "n1", Working: true}, {Name: "n2", Sickness: sickness}, {Name: "n3", Working: true}},
	})
	cause := verdict.Cause()
	if verdict.State != status.CannotTrade || cause.Cause != status.ServerUnfit || cause.Remedy != "on n2: free space" {
		t.Errorf("%+v", verdict)
	}
	if text := verdict.Text(); !strings.HasPrefix(text, "n2 is set aside: its disk is full") || strings.Contains(text, "is down") {
		t.Errorf("the verdict says %q", text)
	}
}

func TestTheRemedyKeepsAServerThatQuorumNeeds(t *testing.T) {
	sickness := trade.Sickness{Cause: "its disk is slow", Remedy: "replace the machine"}
	verdict := trade.Decide(trade.Facts{
		ExpectedServers: 3, Servers: []trade.Server{{Name: "n1"}, {Name: "n2", Working: true, Sickness: sickness}, {Name: "n3", Working: true}},
	})
	if remedy := verdict.Cause().Remedy; !strings.HasPrefix(remedy, "first bring n1 back, and keep n2 running") {
		t.Errorf("the remedy is %q", remedy)
	}
}
