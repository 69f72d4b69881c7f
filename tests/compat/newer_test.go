package compat_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// A file of a newer format is refused with a remedy, and is neither replaced nor moved aside as damaged.
func TestNewerFormatsAreRefused(t *testing.T) {
	const newer = `{"format": 99, "box": {"every field": "may differ"}, "state": 5}`
	openNode := func(f fixtures) error { _, err := f.openNode(); return err }
	for file, use := range map[string]func(fixtures) error{
		"server/server/box/forming.json": openNode,
		"server/server/box/boxes.json":   openNode,
		"agent/agent/etc/boxes.json":     func(f fixtures) error { _, err := f.openFinder(); return err },
		"agent/agent/etc/cluster.json": func(f fixtures) error {
			config := formation.AgentConfig{DataDir: f.path("agent"), Clock: pki.NewClock(f.path("agent"), time.Time{})}
			_, err := formation.NewAgent(config, quiet()).Join(f.Context())
			return err
		},
		serverDB + "/member.json": func(f fixtures) error {
			ctx, stop := context.WithCancel(f.Context())
			defer stop()
			return datastore.New(datastore.Config{Name: "n1", Dir: f.path(serverDB)}, quiet()).Run(ctx, stop)
		},
		identityFile: func(f fixtures) error {
			return f.runKeeper("", f.values(f.path(serverDB))["/atoll/fleet/identity"]).Problem()
		},
		"server/upgrade/record.json": func(f fixtures) error {
			slot := upgrade.Slot{Dir: f.path("server/upgrade"), Exe: f.path("site-token")}
			start, err := slot.Starting()
			if start != upgrade.AsEver || !errors.Is(err, upgrade.ErrRecord) {
				f.Errorf("the node would not start: %s, %v", start, err)
			}
			return slot.Begin(upgrade.Program{Sum: "another"}, "", time.Now())
		},
	} {
		t.Run(file, func(t *testing.T) {
			f := unpack(t)
			must(t, os.WriteFile(f.path(file), []byte(newer), 0o600))
			err := use(f)
			if !errors.Is(err, versioned.ErrNewer) || !strings.Contains(remedy.Of(err), "install the newer version") {
				t.Errorf("got %v, with the remedy %q", err, remedy.Of(err))
			}
			if now := f.read(file); !bytes.Equal(now, []byte(newer)) {
				t.Errorf("the file is now %s", now)
			}
		})
	}
}

func TestNewerBundleIsRefused(t *testing.T) {
	_, err := wire.DecodeBundle([]byte(`{"kind": "Bundle", "app": "till", "objects": "elsewhere", "requires": 1000}`))
	if err == nil || !strings.Contains(err.Error(), "level 1000") || !strings.Contains(err.Error(), "upgrade atoll") {
		t.Errorf("got %v", err)
	}
}
