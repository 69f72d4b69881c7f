package upgrader

import (
	"os"
)

// RunningBinary returns a path of the running binary, preferably the installed path, which process listings show. A
// manual upgrade may have put another binary there, which must not run until an operator starts it.
func RunningBinary() string {
	name, err := os.Executable()
	if err != nil {
		return OwnBinary
	}
	onDisk, errOnDisk := os.Stat(name)
	running, errRunning := os.Stat(OwnBinary)
	if errOnDisk != nil || errRunning != nil || !os.SameFile(onDisk, running) {
		return OwnBinary
	}
	return name
}
