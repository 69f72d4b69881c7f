package datadir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/host/fstab"
	"github.com/atollhq/atoll/pkg/node/datadir"
)

func TestWhenANodeWaits(t *testing.T) {
	for name, row := range map[string]struct{ steps, want string }{
		"a first start":                    {"", ""},
		"a first start on its disk":        {"fstab mount", ""},
		"a first start without its disk":   {"fstab preload", "is not mounted"},
		"a restart":                        {"fstab mount run", ""},
		"the disk is missing":              {"fstab mount run unmount wipe", "is not mounted"},
		"the disk is back":                 {"fstab mount run unmount wipe mount agent/etc", ""},
		"an old copy beneath the disk":     {"fstab mount run unmount", "other data than at the last start"},
		"the disk is given up for a copy":  {"fstab mount run unmount nofstab", ""},
		"an entry that was never mounted":  {"fstab run", ""},
		"data of a release without record": {"fstab server/db", ""},
		"the data is gone":                 {"run wipe preload", "has run before"},
		"the record is damaged":            {"run wipe damage", "has run before"},
		"only the record is damaged":       {"run damage", ""},
		"another empty directory":          {"run elsewhere", "has run with its data in"},
		"a moved directory":                {"run elsewhere agent/etc", ""},
		"a restore":                        {"run wipe server/tls", ""},
		"a retired node":                   {"run wipe retired", ""},
		"afresh":                           {"run wipe afresh", ""},
		"afresh without the disk":          {"fstab mount run unmount wipe afresh", ""},
		"a restart after that":             {"fstab mount run unmount wipe afresh run", ""},
	} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			var mounts fstab.Mounts
			d := datadir.Dir{
				Path: filepath.Join(disk, "atoll"), Record: filepath.Join(t.TempDir(), "etc", "record"),
				Mounts: func() (fstab.Mounts, error) { return mounts, nil },
			}
			mkdir := func(name string) { checktest.NoError(t, os.MkdirAll(filepath.Join(d.Path, name), 0o700)) }
			for step := range strings.FieldsSeq(row.steps) {
				switch step {
				case "fstab":
					mounts.Wanted = []string{disk}
				case "nofstab":
					mounts.Wanted = nil
				case "mount":
					mounts.Mounted = []string{disk}
				case "unmount":
					mounts.Mounted = nil
				case "run":
					mkdir("agent/etc")
					checktest.NoError(t, d.Remember())
				case "preload":
					mkdir("agent/images")
					mkdir("server/manifests")
				case "wipe":
					checktest.NoError(t, os.RemoveAll(d.Path))
				case "damage":
					checktest.NoError(t, os.WriteFile(d.Record, nil, 0o600))
				case "elsewhere":
					d.Path = t.TempDir()
				case "afresh":
					checktest.NoError(t, d.StartAfresh())
				default:
					mkdir(step)
				}
			}
			err := d.Check()
			if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Fatalf("got %v, want %q", err, row.want)
			}
			if err != nil && strings.Contains(remedy.Of(err), "atoll node start-afresh") == d.Used() {
				t.Errorf("the remedy is %q", remedy.Of(err))
			}
		})
	}
}
