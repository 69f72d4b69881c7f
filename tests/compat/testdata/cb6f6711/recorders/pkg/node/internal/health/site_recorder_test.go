// Only: memory_kills.go

package health

import (
	"log/slog"
	"path/filepath"
	"testing"

	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	eventrecord "k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/pkg/internal/oom"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	m := &MemoryKills{
		Pods:      listers.NewPodLister(cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)),
		CountFile: filepath.Join(t.TempDir(), "memory-kills"), Log: slog.New(slog.DiscardHandler),
	}
	for range 12 {
		m.report(&eventrecord.FakeRecorder{}, oom.Kill{})
	}
	recorder.SaveFile(t, "site/memory-kills", m.CountFile)
}
