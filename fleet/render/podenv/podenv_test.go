package podenv_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/podenv"
)

// pod takes entries as NAME=VALUE. The value ? stands for an optional key of a Secret.
func pod(apiVersion, entries string) wire.Manifest {
	var env []any
	for entry := range strings.FieldsSeq(entries) {
		name, value, _ := strings.Cut(entry, "=")
		fields := wire.Manifest{"name": name, "value": value}
		if value == "?" {
			fields = wire.Manifest{"name": name, "valueFrom": wire.Manifest{"secretKeyRef": wire.Manifest{"optional": true}}}
		}
		env = append(env, fields)
	}
	spec := wire.Manifest{"initContainers": []any{"malformed", wire.Manifest{"env": env}}}
	return wire.Manifest{"apiVersion": apiVersion, "kind": "Pod", "spec": spec}
}

func TestDeduplicateKeepsTheEnvironment(t *testing.T) {
	for written, want := range map[string]string{
		"A=1 B=2":           "A=1 B=2",
		"A=1 B=2 A=3 A=4":   "B=2 A=4",
		"A=1 B=2 A=$(B)":    "B=2 A=$(B)",
		"A=1 A=2 B=$(A)":    "A=2 B=$(A)",
		"A=1 B=$(A) A=1":    "A=1 B=$(A)",
		"A=1 B=$$(A) A=2":   "B=$$(A) A=2",
		"A=$(B) B=2 A=$(B)": "B=2 A=$(B)",
		"A=? A=1":           "A=1",
		"A=1 B=$(A) A=2":    "A=1 B=$(A) A=2",
		"A=1 A=$(A):2":      "A=1 A=$(A):2",
		"A=1 A=?":           "A=1 A=?",
	} {
		got := pod("v1", written)
		dropped := podenv.Deduplicate(got)
		if !reflect.DeepEqual(got, pod("v1", want)) || len(dropped) != strings.Count(written, "=")-strings.Count(want, "=") {
			t.Errorf("%s gives %v without %v, want %s", written, got, dropped, want)
		}
	}
	if dropped := podenv.Deduplicate(pod("shop.example/v1", "A=1 A=2")); len(dropped) > 0 {
		t.Errorf("a custom kind has lost %v", dropped)
	}
}
