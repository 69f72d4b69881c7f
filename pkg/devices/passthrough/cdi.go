package passthrough

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	cdi "tags.cncf.io/container-device-interface/specs-go"

	"github.com/atollhq/atoll/internal/atomicfile"
)

const (
	cdiKind = "atoll.dev/device"
	// cdiFile is in one of containerd's default directories.
	cdiFile = "var/run/cdi/atoll.json"
)

// plugVariable is the environment variable by which a container remembers the device that it was started with.
func plugVariable(slot string, d device) string {
	return fmt.Sprintf("ATOLL_DEVICE_%s=%s, %s", strings.ToUpper(strings.ReplaceAll(slot, "-", "_")), d.port, d.plug)
}

// cdiSpec gives each node two paths. Programs are configured with the stable one; libusb, hidapi and Mesa look for the
// name that sysfs shows.
func cdiSpec(devices map[string]device) cdi.Spec {
	spec := cdi.Spec{Version: "0.5.0", Kind: cdiKind}
	mode := os.FileMode(0o666) // the container's /dev is private, so any of its users may open the node
	for _, slot := range slices.Sorted(maps.Keys(devices)) {
		d := devices[slot]
		edits := cdi.ContainerEdits{Env: []string{plugVariable(slot, d)}}
		count := map[string]int{}
		for _, n := range d.nodes {
			stable := path.Join("/dev/atoll", d.class, n.kind)
			if count[n.kind] > 0 {
				stable += strconv.Itoa(count[n.kind])
			}
			count[n.kind]++
			for _, at := range []string{stable, n.path} {
				edits.DeviceNodes = append(edits.DeviceNodes, &cdi.DeviceNode{
					Path: at, HostPath: n.path, Type: "c", Major: n.major, Minor: n.minor, FileMode: &mode, Permissions: "rw",
				})
			}
		}
		spec.Devices = append(spec.Devices, cdi.Device{Name: slot, ContainerEdits: edits})
	}
	return spec
}

// writeCDI removes the file when there is no device, because CDI refuses an empty list.
func writeCDI(file string, devices map[string]device) error {
	if len(devices) == 0 {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := json.MarshalIndent(cdiSpec(devices), "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	_, err = atomicfile.WriteIfChanged(file, data, 0o644)
	return err
}
