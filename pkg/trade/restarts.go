package trade

import "github.com/atollhq/atoll/pkg/status"

// RestartRisk says which running pods could not start again. The zero value means that all could.
type RestartRisk struct{ Text, Remedy string }

func (r RestartRisk) reasons() []reason {
	if r.Text == "" {
		return nil
	}
	return []reason{{TradeReason: status.TradeReason{Cause: status.CannotRestart, Text: r.Text, Remedy: r.Remedy}}}
}
