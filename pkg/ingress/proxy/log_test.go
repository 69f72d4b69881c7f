package proxy

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedMessagesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := slog.New(throttle(slog.NewTextHandler(&out, nil)))
		for range logBurst + 7 {
			log.Warn("often")
		}
		log.Warn("rare")
		time.Sleep(2 * logWindow)
		log.Warn("often")
		if got := out.String(); strings.Count(got, "often") != logBurst+1 || !strings.Contains(got, "rare") || !strings.Contains(got, "dropped=7") {
			t.Errorf("log:\n%s", got)
		}
	})
}
