package dns

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/corefile"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// k3sMount is where K3s mounts the ConfigMap, and so how its keys refer to one another.
	k3sMount     = "/etc/coredns/custom/"
	maxFileBytes = 1 << 20

	lastGoodFile   = "last-good.json"
	lastGoodFormat = 1
	dataPrefix     = "data-"
)

// source is an addition as it was written.
type source struct {
	Name string            `json:"name"` // the path of a file, or a key of the ConfigMap
	Text string            `json:"text"`
	Data map[string]string `json:"data,omitempty"` // other keys of the ConfigMap that Text refers to
	// Unreadable is why a file has no Text.
	Unreadable string `json:"-"`
}

func (s source) isFile() bool { return filepath.IsAbs(s.Name) }

func (s source) label() string {
	if s.isFile() {
		return s.Name
	}
	return "key " + s.Name + " of ConfigMap coredns-custom"
}

// sources lists the node's files first, so that they win, and then the keys of the ConfigMap.
func sources(directory string, configMap map[string]string) (all []source, notes []error) {
	entries, _ := os.ReadDir(directory) // most nodes have no such directory
	files := map[string]bool{}
	for _, e := range entries {
		if corefile.IsAddition(e.Name()) && !strings.HasPrefix(e.Name(), ".") { // editors' lock files begin with a dot
			files[e.Name()] = true
			all = append(all, readSource(filepath.Join(directory, e.Name())))
		}
	}
	keys := slices.Sorted(maps.Keys(configMap))
	used := map[string]bool{}
	for _, key := range keys {
		if !corefile.IsAddition(key) {
			continue
		}
		s := source{Name: key, Text: configMap[key], Data: map[string]string{}}
		for _, other := range keys {
			if strings.Contains(s.Text, k3sMount+other) {
				s.Data[other], used[other] = configMap[other], true
			}
		}
		if used[key] = true; files[key] {
			notes = append(notes, fmt.Errorf("DNS: %s replaces %s on this node", filepath.Join(directory, key), s.label()))
			continue
		}
		all = append(all, s)
	}
	for _, key := range keys {
		if !used[key] {
			notes = append(notes, fmt.Errorf("DNS: %s is not used: its name ends in neither .server nor .override",
				source{Name: key}.label()))
		}
	}
	return all, notes
}

func readSource(path string) source {
	f, err := os.Open(path)
	if err != nil {
		return source{Name: path, Unreadable: err.Error()}
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err == nil && len(data) > maxFileBytes {
		err = errors.New("the file is larger than 1 MiB")
	}
	if err != nil {
		return source{Name: path, Unreadable: err.Error()}
	}
	return source{Name: path, Text: string(data)}
}

// dataFile is named by its content, so that a change makes a new Corefile and the last good version keeps its data.
func dataFile(content string) string {
	return fmt.Sprintf("%s%x", dataPrefix, sha256.Sum256([]byte(content)))
}

// parse also writes the data files of the source into the state directory.
func (s source) parse(state string) (parsed, error) {
	p := parsed{label: s.label()}
	var err error
	switch {
	case s.Unreadable != "":
		return p, errors.New(s.Unreadable)
	case s.isFile():
		p.Addition, err = corefile.ParseFile(s.Name, s.Text)
		return p, err
	}
	if p.Addition, err = corefile.Parse(s.Name, s.Text); err != nil {
		return p, err
	}
	directives := slices.Clone(p.Override)
	for _, b := range p.Blocks {
		directives = append(directives, b.Directives...)
	}
	for _, d := range directives {
		for i, arg := range d.Args {
			if !strings.HasPrefix(arg, "/etc/coredns/") {
				continue
			}
			content, ok := s.Data[strings.TrimPrefix(arg, k3sMount)]
			if !ok {
				return p, fmt.Errorf("%s does not exist: only keys of the ConfigMap are available, as %sKEY", arg, k3sMount)
			}
			d.Args[i] = filepath.Join(state, dataFile(content))
			if _, err := atomicfile.WriteIfChanged(d.Args[i], []byte(content), 0o600); err != nil {
				return p, err
			}
		}
	}
	return p, nil
}

// selection is the additions that work together.
type selection struct {
	sources  []source
	parsed   []parsed
	problems []error
}

// choose takes each wanted addition that works together with those before it, or else its last good version.
func choose(wanted, lastGood []source, state string, try func([]parsed) error) selection {
	var chosen selection
	add := func(sources ...source) error {
		all := slices.Clone(chosen.parsed)
		for _, s := range sources {
			p, err := s.parse(state)
			if err != nil {
				return err
			}
			all = append(all, p)
		}
		if err := try(all); err != nil {
			return err
		}
		chosen.sources, chosen.parsed = append(chosen.sources, sources...), all
		return nil
	}
	if len(wanted) == 0 || add(wanted...) == nil {
		return chosen
	}
	for _, s := range wanted {
		err := add(s)
		if err == nil {
			continue
		}
		outcome := "is not used"
		if i := slices.IndexFunc(lastGood, func(g source) bool { return g.Name == s.Name }); i >= 0 && add(lastGood[i]) == nil {
			outcome = "is refused, and its last good version stays in force"
		}
		chosen.problems = append(chosen.problems,
			remedy.Wrap(fmt.Errorf("DNS: %s %s: %w", s.label(), outcome, err), "correct or remove it; no restart is needed"))
	}
	return chosen
}

type lastGoodRecord struct {
	Format  int      `json:"format"`
	Sources []source `json:"sources"`
}

// loadLastGood treats a record that it cannot read as empty: the record matters only while an addition is broken,
// and that is reported by itself.
func loadLastGood(state string) []source {
	var record lastGoodRecord
	data, err := os.ReadFile(filepath.Join(state, lastGoodFile))
	if err != nil || json.Unmarshal(data, &record) != nil || record.Format != lastGoodFormat {
		return nil
	}
	return record.Sources
}

// saveLastGood records the additions in force and removes the data files of others.
func saveLastGood(state string, sources []source) error {
	keep := map[string]bool{}
	if len(sources) > 0 {
		data, err := json.Marshal(lastGoodRecord{Format: lastGoodFormat, Sources: sources})
		if err != nil {
			return err
		}
		if _, err := atomicfile.WriteIfChanged(filepath.Join(state, lastGoodFile), data, 0o600); err != nil {
			return err
		}
		keep[lastGoodFile] = true
	}
	for _, s := range sources {
		for _, content := range s.Data {
			keep[dataFile(content)] = true
		}
	}
	entries, err := os.ReadDir(state)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if !keep[e.Name()] && (e.Name() == lastGoodFile || strings.HasPrefix(e.Name(), dataPrefix)) {
			err = errors.Join(err, os.Remove(filepath.Join(state, e.Name())))
		}
	}
	return err
}
