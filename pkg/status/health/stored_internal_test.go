package health

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredMemoryKills(t *testing.T) {
	m := &MemoryKills{CountFile: releasedtest.Open(t, "cb6f6711/site/memory-kills").Path("memory-kills")}
	if m.Uncounted() != 12 {
		t.Errorf("%d containers were killed, want 12", m.Uncounted())
	}
}
