package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// commandOutput is what a script can rely on in one command, as a table and with -o json.
type commandOutput struct {
	Exit     int `json:"exit"`
	JSONExit int `json:"jsonExit"`
	// Tables has the header of each table.
	Tables []string `json:"tables,omitempty"`
	// Keys has each JSON path with its type.
	Keys []string `json:"keys,omitempty"`
}

// commandRunner runs atoll, and returns the standard output and the exit code.
type commandRunner func(args ...string) (string, int)

func (h *hubProcess) exitOf(args ...string) (string, int) {
	h.t.Helper()
	out, _, err := h.try(args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, exit.ExitCode()
	}
	noError(h.t, err)
	return out, 0
}

var (
	tableHeader = regexp.MustCompile(`(?m)^ *[A-Z][A-Z '/%()-]*  [A-Z][A-Z0-9 '/%()-]*$`)
	columnGap   = regexp.MustCompile(`  +`)
)

func (run commandRunner) output(command string) commandOutput {
	table, exit := run(strings.Fields(command)...)
	document, jsonExit := run(strings.Fields(command + " -o json")...)
	o := commandOutput{Exit: exit, JSONExit: jsonExit}
	for _, header := range tableHeader.FindAllString(table, -1) {
		o.Tables = append(o.Tables, columnGap.ReplaceAllString(strings.TrimSpace(header), " | "))
	}
	for _, fact := range slices.Sorted(maps.Keys(factsIn(document))) {
		if !strings.Contains(fact, " = ") {
			o.Keys = append(o.Keys, fact)
		}
	}
	return o
}

// optionalKeys are recorded keys that may be absent, each with its reason.
var optionalKeys = []string{
	// The undocumented mark of a rollout that stood for all other apps. Today each rollout lists its own apps.
	"[]/metadata/annotations/fleet.atoll.dev/team-apps is a string",
	// Whether a starting site reports an outage depends on timing.
	"/rows[]/cause is a string", "/total/cause is a string",
}

// keptIn allows new JSON keys and new tables. A new column is a break even at the end, where `read` and awk's $NF see
// the difference.
func (o commandOutput) keptIn(now commandOutput) error {
	var broken []error
	if o.Exit != now.Exit || o.JSONExit != now.JSONExit {
		broken = append(broken, fmt.Errorf("the exit code is %d, and %d with -o json; want %d and %d",
			now.Exit, now.JSONExit, o.Exit, o.JSONExit))
	}
	for _, header := range o.Tables {
		if !slices.Contains(now.Tables, header) {
			broken = append(broken, fmt.Errorf("the columns are %q, want %q; new ones go into -o wide", now.Tables, header))
		}
	}
	for _, key := range o.Keys {
		if !slices.Contains(now.Keys, key) && !slices.Contains(optionalKeys, key) {
			broken = append(broken, fmt.Errorf("-o json no longer says that %s", key))
		}
	}
	return errors.Join(broken...)
}

// record asks twice, so that a key which shows only while the scenario settles is not pinned.
func (run commandRunner) record(t *testing.T, file string, commands []string) {
	t.Helper()
	all := map[string]commandOutput{}
	for _, command := range commands {
		all[command] = run.output(command)
	}
	for _, command := range commands {
		o := run.output(command)
		o.Keys = slices.DeleteFunc(o.Keys, func(key string) bool { return !slices.Contains(all[command].Keys, key) })
		all[command] = o
	}
	recordJSON(t, file, all)
}

func (run commandRunner) wantAsRecorded(t *testing.T, file string, commands []string) {
	t.Helper()
	var recorded map[string]commandOutput
	noError(t, json.Unmarshal([]byte(readText(t, file)), &recorded))
	if !slices.Equal(slices.Sorted(maps.Keys(recorded)), slices.Sorted(slices.Values(commands))) {
		t.Fatalf("%s has other commands than the test: run tests/compat/record", file)
	}
	eventually(t, 2*time.Minute, "the outputs in "+file, func() error {
		var broken []error
		for _, command := range slices.Sorted(maps.Keys(recorded)) {
			err := recorded[command].keptIn(run.output(command))
			if err != nil {
				broken = append(broken, fmt.Errorf("atoll %s: %w", command, err))
				continue
			}
			delete(recorded, command)
		}
		return errors.Join(broken...)
	})
}

func TestOutputChangesAreNoticed(t *testing.T) {
	tier.CI(t, time.Second)
	outputOf := func(from, to string, exit int) commandOutput {
		return commandRunner(func(args ...string) (string, int) {
			out := "SITE  LAST SEEN\na     now\n"
			if slices.Contains(args, "json") {
				out = `[{"name": "a", "nodes": 3}]`
			}
			return strings.Replace(out, from, to, 1), exit
		}).output("list")
	}
	for _, row := range []struct {
		name, from, to string
		exit           int
		broken         bool
	}{
		{"wider column", "SITE", "SITE    ", 0, false},
		{"other value", `"a"`, `"b"`, 0, false},
		{"new key", "3", `3, "pods": 9`, 0, false},
		{"new column", "SEEN", "SEEN  AGE", 0, true},
		{"swapped columns", "SITE  LAST SEEN", "LAST SEEN  SITE", 0, true},
		{"renamed key", "nodes", "servers", 0, true},
		{"other type", "3", `"3"`, 0, true},
		{"other exit code", "", "", 3, true},
	} {
		err := outputOf("", "", 0).keptIn(outputOf(row.from, row.to, row.exit))
		if (err != nil) != row.broken {
			t.Errorf("%s: got %v", row.name, err)
		}
	}
}
