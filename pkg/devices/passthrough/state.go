package passthrough

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/versioned"
)

const stateFormat versioned.Format = 1

// state is what a node remembers across reboots, so that each pod gets the same device again.
type state struct {
	// Slots keeps the last device of each slot, also while that device is unplugged.
	Slots map[string]slot `json:"slots"`
	// Claims are those that the kubelet has prepared and not yet released.
	Claims map[types.UID]claim `json:"claims"`
}

type slot struct {
	Class string `json:"class"`
	ID    string `json:"id"`
	Port  string `json:"port"`
}

type claim struct {
	Namespace string   `json:"namespace"`
	Name      string   `json:"name"`
	Slots     []string `json:"slots"`
	// Pod and PodUID are empty for a claim that outlives its pods.
	Pod    string    `json:"pod,omitempty"`
	PodUID types.UID `json:"podUID,omitempty"`
}

func emptyState() state { return state{Slots: map[string]slot{}, Claims: map[types.UID]claim{}} }

// loadState returns a usable state even with an error.
func loadState(file string) (state, error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return emptyState(), nil
	}
	var stored state
	if err == nil {
		err = cmp.Or(stateFormat.Check(file, data), json.Unmarshal(data, &stored))
	}
	s := emptyState()
	if err != nil {
		return s, fmt.Errorf("read the assignment of devices: %w", err)
	}
	maps.Copy(s.Slots, stored.Slots)
	maps.Copy(s.Claims, stored.Claims)
	return s, nil
}

func (s state) save(file string) error {
	data, err := stateFormat.MarshalIndent(s)
	if err == nil {
		_, err = atomicfile.WriteIfChanged(file, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the assignment of devices: %w", err)
	}
	return nil
}

// assign gives each device a slot, records that in s.Slots, and returns the devices by slot. A device keeps its slot in
// any port. An unknown device takes an empty slot of its class, so a spare scanner replaces a broken one.
func (s state) assign(devices []device) map[string]device {
	// Slots that a pod waits for come first.
	var names []string
	for _, c := range s.Claims {
		names = append(names, c.Slots...)
	}
	slices.Sort(names)
	names = append(names, slices.Sorted(maps.Keys(s.Slots))...)

	assigned := map[string]device{}
	empty := func(name string) bool { _, taken := assigned[name]; return !taken }
	take := func(name string, d device) { assigned[name], s.Slots[name] = d, slot{d.class, d.id, d.port} }
	rest := slices.Clone(devices)
	for _, fits := range []func(slot, device) bool{
		func(last slot, d device) bool { return last.ID == d.id && last.Port == d.port },
		func(last slot, d device) bool { return last.ID == d.id },
		func(slot, device) bool { return true },
	} {
		rest = slices.DeleteFunc(rest, func(d device) bool {
			i := slices.IndexFunc(names, func(n string) bool { return empty(n) && s.Slots[n].Class == d.class && fits(s.Slots[n], d) })
			if i >= 0 {
				take(names[i], d)
			}
			return i >= 0
		})
	}
	for _, d := range rest {
		number := 0
		for !empty(fmt.Sprintf("%s-%d", d.class, number)) {
			number++
		}
		take(fmt.Sprintf("%s-%d", d.class, number), d)
	}
	return assigned
}
