package process_test

import (
	"log/slog"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common/util"

	"github.com/atollhq/atoll/pkg/kube/process"
)

func TestHelmLogsNoValues(t *testing.T) {
	var out strings.Builder
	if _, err := process.Init(process.Config{}, slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))); err != nil {
		t.Fatal(err)
	}
	util.CoalesceTables(map[string]any{"a": "text", "b": map[string]any{}}, map[string]any{"a": map[string]any{"password": "swordfish"}, "b": "swordfish"})
	if text := out.String(); strings.Count(text, "warning:") != 2 || strings.Contains(text, "swordfish") {
		t.Errorf("the log:\n%s", text)
	}
}
