package helmchart_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRenderErrorKeepsItsSentinels(t *testing.T) {
	sent := fmt.Errorf("%w: %w %q", helmchart.ErrInvalidChart, helmchart.ErrKubeVersion, "is not in charts/")
	data, err := json.Marshal(helmchart.NewRenderError(sent))
	checktest.NoError(t, err)
	var received *helmchart.RenderError
	checktest.NoError(t, json.Unmarshal(data, &received))
	if received.Error() != sent.Error() {
		t.Errorf("the text has become %q", received)
	}
	for target, want := range map[error]bool{
		helmchart.ErrInvalidChart: true, helmchart.ErrKubeVersion: true,
		helmchart.ErrMissingDependency: false, helmchart.ErrSchema: false, errors.ErrUnsupported: false,
	} {
		if got := errors.Is(received, target); got != want {
			t.Errorf("errors.Is(%q) = %t", target, got)
		}
	}
}
