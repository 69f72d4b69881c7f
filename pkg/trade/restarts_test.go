package trade_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestPodsThatCannotRestartPutTheSiteAtRisk(t *testing.T) {
	risk := trade.RestartRisk{Text: "pods would not start again", Remedy: "restore the Secret"}
	verdict := trade.Decide(trade.Facts{Apps: []trade.App{{Name: "till", Running: true}}, Restarts: risk})
	if r := verdict.Cause(); verdict.State != status.AtRisk || r.Cause != status.CannotRestart || r.Text != risk.Text || r.Remedy != risk.Remedy {
		t.Errorf("verdict: %+v", verdict)
	}
}
