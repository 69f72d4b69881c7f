// Package watchdog reports on the machine's hardware watchdog, from sysfs.
//
// systemd feeds the watchdog, and atoll never opens the device: a lost quorum or uplink must not reset a whole shop.
// Many drivers cannot say that they caused the last reset. So an empty file marks a node that runs, and a boot that
// finds the file knows that the machine did not shut down.
package watchdog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// resetShownFor spans a long weekend.
const resetShownFor = 7 * 24 * time.Hour

const abrupt = "abrupt"

// Watchdog names the files that the package uses.
type Watchdog struct {
	Class    string // /sys/class/watchdog
	Running  string // on disk
	LastStop string // below /run: how the previous boot ended
}

// Start records that the node runs. The first call of a boot also records how the previous boot ended.
func (w Watchdog) Start() error {
	if _, err := os.Stat(w.LastStop); errors.Is(err, fs.ErrNotExist) {
		how := "clean"
		if _, err := os.Stat(w.Running); err == nil {
			how = abrupt
		}
		if err := atomicfile.Write(w.LastStop, []byte(how), 0o600); err != nil {
			return err
		}
	}
	return atomicfile.Write(w.Running, nil, 0o600)
}

// Stop records an orderly stop.
func (w Watchdog) Stop() error { return os.Remove(w.Running) }

// Notes says that no watchdog protects the machine, or that one has reset the machine lately.
func (w Watchdog) Notes(uptime time.Duration) (notes []error) {
	devices, _ := os.ReadDir(w.Class) // absent until a driver is loaded
	var present, armed, reset bool
	for _, device := range devices {
		dir := filepath.Join(w.Class, device.Name())
		if read(dir, "identity") == "Software Watchdog" { // hangs together with the kernel
			continue
		}
		// A kernel without CONFIG_WATCHDOG_SYSFS has neither attribute.
		flags, _ := strconv.Atoi(read(dir, "bootstatus"))
		present, armed, reset = true, armed || read(dir, "state") != "inactive", reset || flags&unix.WDIOF_CARDRESET != 0
	}
	switch {
	case !present:
		return []error{remedy.Wrap(errors.New("this machine has no hardware watchdog, so a hang lasts until somebody switches the machine off"),
			"enable the watchdog in the firmware; if its driver is deny-listed, run `modprobe DRIVER` at boot, since modules-load.d skips it")}
	case !armed:
		notes = append(notes, remedy.Wrap(errors.New("the hardware watchdog is off, so a hang lasts until somebody switches the machine off"),
			"set RuntimeWatchdogSec in /etc/systemd/system.conf to a time that the device supports, and reboot"))
	}
	const look = "`journalctl -b -1 -e` shows the last messages before that; replace a machine that keeps hanging"
	switch ago := uptime.Round(time.Second); {
	case uptime > resetShownFor:
	case reset:
		notes = append(notes, remedy.Wrap(fmt.Errorf("this machine hung, and was reset by its watchdog %s ago", ago), look))
	case armed && read(w.LastStop) == abrupt:
		notes = append(notes, remedy.Wrap(fmt.Errorf("this machine lost power or was reset by its watchdog, and started %s ago", ago), look))
	}
	return notes
}

// read returns "" for a missing file.
func read(path ...string) string {
	data, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(data))
}
