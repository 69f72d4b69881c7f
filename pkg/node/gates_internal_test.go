package node

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
)

// A feature gate holds whichever component it was given for.
func TestFeatureGatesAreShared(t *testing.T) {
	cfg := config.Default()
	cfg.SchedulerArgs = []string{"v=2", "feature-gates=A=true"}
	cfg.KubeletArgs = []string{"--feature-gates=B=true", "max-pods=20"}
	cfg.APIServerArgs = []string{"feature-gates=C=false", "v=3"}
	if got, want := (process.Args{}).With(apiServerUserArgs(cfg)).List(), []string{"--feature-gates=A=true,B=true,C=false", "--v=3"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The gate is off on a server, where the API server sets it for all, whatever else the owner sets.
func TestNoPullForImagesThatAreThere(t *testing.T) {
	cfg := config.Default()
	cfg.KubeletArgs = []string{"feature-gates=B=true"}
	args := apiServerArgs(cfg, layout.New(cfg.DataDir), netip.MustParseAddr("192.0.2.1"), "unix:///e").With(apiServerUserArgs(cfg))
	if got, want := args["feature-gates"], "KubeletEnsureSecretPulledImages=false,B=true"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
