package hostupdate_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/hostupdate"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

func TestAnUpdateThatCannotStartSaysWhyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := hostupdate.New()
		d.SetOrder(&wire.HostUpdate{ID: "january"})
		go d.Run(t.Context(), hostupdate.Config{
			Lead:    func() (hosts.Step, error) { return nil, fmt.Errorf("no space at %s", time.Now()) },
			Changed: func() {}, Log: slog.New(slog.DiscardHandler),
		})
		time.Sleep(time.Minute)
		p := d.Unsent()
		if p == nil || p.ID != "january" || !strings.Contains(p.Text, "no space") {
			t.Fatalf("the progress is %+v", p)
		}
		d.Confirm(p)
		if time.Sleep(time.Hour); d.Unsent() != nil {
			t.Error("a new text restarts the hub's deadline")
		}
	})
}
