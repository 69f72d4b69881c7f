package cli

import (
	"fmt"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

// parsePhase refuses other words, because an empty list would read as "no site is offline".
func parsePhase(text string) (api.Phase, error) {
	if strings.EqualFold(text, "offline") {
		return api.PhaseAway, nil
	}
	for _, phase := range []api.Phase{"", api.PhasePending, api.PhaseWaiting, api.PhaseConnected, api.PhaseAway, api.PhaseRevoked, "Unknown"} {
		if strings.EqualFold(text, string(phase)) {
			return phase, nil
		}
	}
	return "", argument.Wrong(remedy.Wrap(fmt.Errorf("there is no phase %q", text), "use pending, waiting, connected, offline, revoked or unknown"))
}
