package watchdog_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/host/watchdog"
)

func TestNotes(t *testing.T) {
	w := watchdog.Watchdog{Class: t.TempDir(), Running: t.TempDir() + "/running", LastStop: t.TempDir() + "/last-stop"}
	set := func(name, value string) error {
		return os.WriteFile(w.Class+"/watchdog0/"+name, []byte(value+"\n"), 0o600)
	}
	want := func(text string, steps ...error) {
		t.Helper()
		for _, err := range steps {
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(w.Notes(time.Minute)); !strings.Contains(got, text) {
			t.Errorf("got %s, want %s", got, text)
		}
	}
	want("no hardware watchdog", w.Start())
	want("no hardware watchdog", os.Mkdir(w.Class+"/watchdog0", 0o700), set("identity", "Software Watchdog"))
	want("is off", set("identity", "iTCO_wdt"), set("state", "inactive"))
	want("[]", set("state", "active"), w.Start())          // atoll has crashed
	want("[]", w.Stop(), os.Remove(w.LastStop), w.Start()) // a reboot
	want("lost power or was reset", os.Remove(w.LastStop), w.Start())
	want("lost power or was reset", w.Stop(), w.Start())
	want("hung, and was reset by its watchdog 1m0s ago", set("bootstatus", "32"))
	if notes := w.Notes(8 * 24 * time.Hour); len(notes) > 0 {
		t.Errorf("after eight days: %v", notes)
	}
}
