// Package podenv resolves environment variables that a container sets more than once.
//
// The kubelet lets the last entry win, and charts rely on that to override their defaults. Server-side apply refuses
// such a list, so the hub, and a site that renders a chart, remove the entries that have no effect.
package podenv

import (
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Dropped is an entry that Deduplicate has removed.
type Dropped struct {
	List  []string // the path of the container's env
	Index int      // in the list as it was written
	Name  string
}

// Deduplicate removes the entries of a built-in workload that have no effect, and returns them in order. An
// overridden entry stays if another entry reads its value through $(NAME).
func Deduplicate(object wire.Manifest) (dropped []Dropped) {
	pod := podSpecPath(object)
	if pod == nil {
		return nil
	}
	for _, key := range []string{"initContainers", "containers"} {
		field, _, _ := unstructured.NestedFieldNoCopy(object, append(pod, key)...)
		containers, _ := field.([]any)
		for i, item := range containers {
			container, _ := item.(wire.Manifest)
			env, _ := container["env"].([]any)
			var kept []any
			for j, drop := range redundant(env) {
				if drop {
					list := slices.Concat(pod, []string{key, strconv.Itoa(i), "env"})
					dropped = append(dropped, Dropped{list, j, textOf(env[j], "name")})
				} else {
					kept = append(kept, env[j])
				}
			}
			if len(kept) < len(env) {
				container["env"] = kept
			}
		}
	}
	return dropped
}

func podSpecPath(object wire.Manifest) []string {
	switch textOf(object, "apiVersion") + " " + textOf(object, "kind") {
	case "v1 Pod":
		return []string{"spec"}
	case "batch/v1 CronJob":
		return []string{"spec", "jobTemplate", "spec", "template", "spec"}
	case "apps/v1 Deployment", "apps/v1 StatefulSet", "apps/v1 DaemonSet", "apps/v1 ReplicaSet", "batch/v1 Job",
		"v1 ReplicationController":
		return []string{"spec", "template", "spec"}
	}
	return nil
}

var reference = regexp.MustCompile(`\$\$|\$\(([^)]*)\)`)

// redundant reports for each entry whether the container has the same environment without that entry.
func redundant(env []any) []bool {
	drop := make([]bool, len(env))
	inForce, needed := map[string]int{}, map[string]bool{}
	for i, entry := range env {
		name, value := textOf(entry, "name"), textOf(entry, "value")
		for _, m := range reference.FindAllStringSubmatch(value, -1) {
			needed[m[1]] = true
		}
		if earlier, again := inForce[name]; again && name != "" {
			if reflect.DeepEqual(env[earlier], entry) && !strings.Contains(value, "$(") {
				drop[i] = true
				continue
			}
			drop[earlier] = !needed[name] && !isOptional(entry)
		}
		inForce[name], needed[name] = i, false
	}
	return drop
}

// isOptional reports whether the kubelet skips the entry when its source is missing, and so keeps the earlier value.
func isOptional(entry any) bool {
	fields, _ := entry.(wire.Manifest)
	sources, _ := fields["valueFrom"].(wire.Manifest)
	for _, source := range sources {
		if selector, _ := source.(wire.Manifest); selector["optional"] == true {
			return true
		}
	}
	return false
}

func textOf(node any, key string) string {
	fields, _ := node.(wire.Manifest)
	text, _ := fields[key].(string)
	return text
}
