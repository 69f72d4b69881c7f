package loop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Bound is a loop device that has a backing file.
type Bound struct {
	Name   string // the kernel's, such as loop1003
	Number uint64 // as stat(2) reports it for the files on the device
	File   string // the last element of the backing file's path: the name given to Attach
}

// List returns the bound loop devices of the whole machine. It reads sysfs only, so a stalled server cannot block it.
func List() ([]Bound, error) {
	entries, err := os.ReadDir("/sys/block")
	if err != nil {
		return nil, err
	}
	var list []Bound
	for _, entry := range entries {
		// Other devices have no such file, and a loop device loses it when it is cleared.
		path, err := os.ReadFile("/sys/block/" + entry.Name() + "/loop/backing_file")
		if err != nil {
			continue
		}
		if number, err := deviceNumber(entry.Name()); err == nil {
			file := strings.TrimSuffix(strings.TrimSpace(string(path)), " (deleted)")
			list = append(list, Bound{Name: entry.Name(), Number: number, File: filepath.Base(file)})
		}
	}
	return list, nil
}

// deviceNumber asks sysfs, because the minor number is not the loop device's index if the module has max_part set.
func deviceNumber(name string) (uint64, error) {
	text, err := os.ReadFile("/sys/block/" + name + "/dev")
	if err != nil {
		return 0, err
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(string(text), "%d:%d", &major, &minor); err != nil || major != loopMajor {
		return 0, fmt.Errorf("%s is not a loop device", name)
	}
	return unix.Mkdev(major, minor), nil
}
