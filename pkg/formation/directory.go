package formation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

const (
	maxBoxes  = 64 // remembered; a site has a handful
	maxPlaces = 6  // addresses remembered for a box
)

// Place is where a box was last seen.
type Place struct {
	Box    string           `json:"box"`
	Name   string           `json:"name"`
	Places []netip.AddrPort `json:"places"` // of the API, the newest first
	Seen   time.Time        `json:"seen"`
	Server bool             `json:"server,omitempty"`
}

// directory knows where the boxes of the site are: by key, for addresses may all change at once. It is remembered on disk, for a box
// that starts where multicast is blocked.
type directory struct {
	file string
	now  func() time.Time

	mu    sync.Mutex
	boxes map[string]Place
}

// OtherServers lists the other servers of the site that the box with this data folder has seen. It need not run.
func OtherServers(dataDir string) []Place {
	self, err := readRecord(recordFile(dataDir))
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(openDirectory(directoryFile(dataDir)).list(), func(p Place) bool { return p.Box == self.Box || !p.Server })
}

func directoryFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "boxes.json") }

func openDirectory(file string) *directory {
	d := &directory{file: file, now: time.Now, boxes: map[string]Place{}}
	data, err := os.ReadFile(file)
	if err != nil {
		return d // hints only: without them there is multicast
	}
	var known []Place
	if directoryFormat.Check(file, data) != nil || json.Unmarshal(data, &known) != nil {
		return d
	}
	for _, p := range known {
		if identity.Valid(p.Box) && len(p.Places) <= maxPlaces {
			p.Seen = time.Time{} // not in this run
			d.boxes[p.Box] = p
		}
	}
	return d
}

// see takes in that a box was seen, and where. It returns true when that is news worth remembering.
func (d *directory) see(box, name string, server bool, places ...netip.AddrPort) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, known := d.boxes[box]
	if !known && len(d.boxes) >= maxBoxes {
		d.forgetOldest()
	}
	before := p
	p.Box, p.Name, p.Server, p.Seen = box, name, server, d.now()
	for _, at := range slices.Backward(places) {
		if !at.IsValid() || at.Addr().IsUnspecified() || at.Addr().IsMulticast() {
			continue
		}
		at = netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
		p.Places = slices.DeleteFunc(slices.Clone(p.Places), func(old netip.AddrPort) bool { return old == at })
		p.Places = slices.Insert(p.Places, 0, at)
	}
	p.Places = p.Places[:min(len(p.Places), maxPlaces)]
	d.boxes[box] = p
	return before.Name != name || before.Server != server || !sameSet(before.Places, p.Places)
}

func sameSet(a, b []netip.AddrPort) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(at netip.AddrPort) bool { return !slices.Contains(b, at) })
}

func (d *directory) forgetOldest() {
	oldest := slices.MinFunc(d.listLocked(), func(a, b Place) int { return a.Seen.Compare(b.Seen) })
	delete(d.boxes, oldest.Box)
}

// places returns where to look for a box, the newest first.
func (d *directory) places(box string) []netip.AddrPort {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.boxes[box].Places)
}

// unseen is for how long a box was not seen.
func (d *directory) unseen(box string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now().Sub(d.boxes[box].Seen)
}

// worked puts the place at which a box answered first.
func (d *directory) worked(box string, at netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, ok := d.boxes[box]
	if !ok {
		return
	}
	p.Places = slices.DeleteFunc(slices.Clone(p.Places), func(old netip.AddrPort) bool { return old == at })
	p.Places = slices.Insert(p.Places, 0, at)
	p.Places = p.Places[:min(len(p.Places), maxPlaces)]
	d.boxes[box] = p
}

// list returns all boxes, by fingerprint.
func (d *directory) list() []Place {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.listLocked()
}

func (d *directory) listLocked() []Place {
	var out []Place
	for _, p := range d.boxes {
		p.Places = slices.Clone(p.Places)
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b Place) int { return cmp.Compare(a.Box, b.Box) })
	return out
}

// save writes the directory; what is in it changes when boxes come and go or get other addresses, so seldom.
func (d *directory) save() error {
	data, err := directoryFormat.MarshalIndent(d.list())
	if err != nil {
		return err
	}
	if _, err := atomicfile.WriteIfChanged(d.file, append(data, '\n'), 0o600); err != nil {
		return fmt.Errorf("remember the nodes of the site: %w", err)
	}
	return nil
}
