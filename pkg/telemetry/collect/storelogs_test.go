package collect_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

func TestOtherLinesKeepThePositionInThePodsLogs(t *testing.T) {
	logs := t.TempDir()
	dir := filepath.Join(logs, "shop_pos_1", "main")
	checktest.NoError(t, os.MkdirAll(dir, 0o700))
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, "0.log"), []byte("2026-01-01T00:00:00Z stdout F sale\n"), 0o600))
	pod := collect.Pod{Namespace: "shop", Name: "pos", UID: "1", Annotations: map[string]string{collect.AnnotationLogs: "true"}}
	c := collect.New(collect.Config{
		Dir: t.TempDir(), LogDir: logs, Now: time.Now, Pods: func() ([]collect.Pod, bool) { return []collect.Pod{pod}, true },
		Settings: func() (telemetry.Settings, bool) { return telemetry.Settings{SpoolBytes: 1 << 30}, true },
	})
	defer c.Close()
	c.ReadLogs()
	checktest.NoError(t, c.StoreLogs([]telemetry.Log{{Lines: []telemetry.Line{{Text: "warning"}}}}))
	c.Close()
	c.ReadLogs()
	batch, err := c.Next(t.Context(), telemetry.PodLogs)
	checktest.NoError(t, err)
	plain, err := telemetry.Decompress(batch.Data)
	checktest.NoError(t, err)
	if got, err := telemetry.DecodeLogs(plain); err != nil || telemetry.CountLines(got) != 2 {
		t.Errorf("got %v, %v", got, err)
	}
}
