// Command gen writes the kinds of Kubernetes that package schema carries, from the OpenAPI descriptions in the source of its releases.
//
// Run it through `go generate ./fleet/render/schema`; it downloads the releases named below.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// releases of Kubernetes: the one that this atoll carries, and those before that sites may still run.
// Only add to the list: the kinds of a version are the .Capabilities of its charts, which must not change.
func releases() []string { return []string{"v1.34.9", "v1.35.6", "v1.36.3", "v1.37.3"} }

// enums are in the API servers' code but not in the published descriptions. Only closed sets that people get wrong.
func enums() map[string][]any {
	return map[string][]any{
		"core.v1.Container/imagePullPolicy":                  {"Always", "IfNotPresent", "Never"},
		"core.v1.PodSpec/restartPolicy":                      {"Always", "OnFailure", "Never"},
		"core.v1.PodSpec/dnsPolicy":                          {"ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"},
		"core.v1.ContainerPort/protocol":                     {"TCP", "UDP", "SCTP"},
		"core.v1.ServicePort/protocol":                       {"TCP", "UDP", "SCTP"},
		"core.v1.ServiceSpec/type":                           {"ClusterIP", "NodePort", "LoadBalancer", "ExternalName"},
		"core.v1.ServiceSpec/externalTrafficPolicy":          {"Cluster", "Local"},
		"core.v1.Toleration/operator":                        {"Exists", "Equal", "Lt", "Gt"},
		"core.v1.TopologySpreadConstraint/whenUnsatisfiable": {"DoNotSchedule", "ScheduleAnyway"},
		"core.v1.SeccompProfile/type":                        {"RuntimeDefault", "Unconfined", "Localhost"},
		"batch.v1.CronJobSpec/concurrencyPolicy":             {"Allow", "Forbid", "Replace"},
		"networking.v1.HTTPIngressPath/pathType":             {"Exact", "Prefix", "ImplementationSpecific"},
		"networking.v1.NetworkPolicyPort/protocol":           {"TCP", "UDP", "SCTP"},
		"scheduling.v1.PriorityClass/preemptionPolicy":       {"PreemptLowerPriority", "Never"},
	}
}

// defaults of what tells items of a list apart; the published descriptions leave them out.
func defaults() map[string]any {
	return map[string]any{"core.v1.ContainerPort/protocol": "TCP", "core.v1.ServicePort/protocol": "TCP"}
}

func main() {
	for _, r := range releases() {
		if err := write(r); err != nil {
			fmt.Fprintf(os.Stderr, "Error: kinds of %s: %v\n", r, err)
			os.Exit(1)
		}
	}
}

type description struct {
	Definitions map[string]map[string]any
	Paths       map[string]map[string]json.RawMessage
}

func write(release string) error {
	out, err := exec.Command("go", "mod", "download", "-json", "k8s.io/kubernetes@"+release).Output()
	if err != nil {
		return fmt.Errorf("download: %w", err)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		return err
	}
	raw, err := os.ReadFile(filepath.Join(module.Dir, "api", "openapi-spec", "swagger.json"))
	if err != nil {
		return err
	}
	var d description
	if err := json.Unmarshal(raw, &d); err != nil {
		return err
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "{\"version\":%q", release)
	if err := errors.Join(lines(&text, "kinds", kinds(d)), lines(&text, "types", types(d))); err != nil {
		return err
	}
	text.WriteString("}\n")
	name := "kinds-" + strings.Join(strings.Split(strings.TrimPrefix(release, "v"), ".")[:2], ".") + ".json"
	return os.WriteFile(name, text.Bytes(), 0o644)
}

// lines writes a member of the object, with a line for each of its own, so that people can see what another release changes.
func lines[T any](to *bytes.Buffer, name string, of map[string]T) error {
	fmt.Fprintf(to, ",\n%q:{", name)
	for i, key := range slices.Sorted(maps.Keys(of)) {
		value, err := json.Marshal(of[key])
		if err != nil {
			return err
		}
		if i > 0 {
			to.WriteByte(',')
		}
		fmt.Fprintf(to, "\n%q:%s", key, value)
	}
	to.WriteString("\n}")
	return nil
}

// short turns io.k8s.api.apps.v1.Deployment into apps.v1.Deployment; names stay unique.
func short(name string) string {
	for _, prefix := range []string{"io.k8s.api.", "io.k8s.apimachinery.pkg.apis.", "io.k8s.apimachinery.pkg.api.", "io.k8s.apimachinery.pkg.", "io.k8s."} {
		if s, ok := strings.CutPrefix(name, prefix); ok {
			return s
		}
	}
	return name
}

func types(d description) map[string]any {
	out := map[string]any{}
	for name, schema := range d.Definitions {
		out[short(name)] = cut(schema)
	}
	for place, values := range enums() {
		property(out, place)["enum"] = values
	}
	for place, value := range defaults() {
		property(out, place)["default"] = value
	}
	return out
}

func property(types map[string]any, place string) map[string]any {
	name, property, _ := strings.Cut(place, "/")
	schema, _ := types[name].(map[string]any)
	properties, _ := schema["properties"].(map[string]any)
	p, ok := properties[property].(map[string]any)
	if !ok {
		panic("there is no " + place)
	}
	return p
}

var kept = []string{
	"$ref", "type", "format", "properties", "required", "items", "additionalProperties",
	"x-kubernetes-int-or-string", "x-kubernetes-preserve-unknown-fields", "x-kubernetes-list-map-keys",
}

// cut keeps of a schema what the checks look at.
func cut(v any) any {
	m, ok := v.(map[string]any)
	if !ok {
		return v
	}
	out := map[string]any{}
	for key, value := range m {
		switch {
		case key == "$ref":
			out[key] = short(strings.TrimPrefix(value.(string), "#/definitions/"))
		case key == "properties":
			properties := map[string]any{}
			for name, schema := range value.(map[string]any) {
				properties[name] = cut(schema)
			}
			out[key] = properties
		case slices.Contains(kept, key):
			out[key] = cut(value)
		}
	}
	return out
}

type kind struct {
	Schema     map[string]any `json:"schema"`
	Namespaced bool           `json:"namespaced,omitempty"`
}

// kinds are those that can be created: what has a path. A kind has a namespace when one of its paths does.
func kinds(d description) map[string]*kind {
	type gvk struct{ Group, Version, Kind string }
	defined := map[gvk]string{}
	for name, schema := range d.Definitions {
		raw, _ := json.Marshal(schema["x-kubernetes-group-version-kind"])
		var of []gvk
		if json.Unmarshal(raw, &of) == nil && len(of) == 1 {
			defined[of[0]] = short(name)
		}
	}
	out := map[string]*kind{}
	for path, verbs := range d.Paths {
		var post struct {
			GVK gvk `json:"x-kubernetes-group-version-kind"`
		}
		if json.Unmarshal(verbs["post"], &post) != nil || post.GVK.Kind == "" || strings.HasSuffix(path, "}") || defined[post.GVK] == "" {
			continue
		}
		if strings.Contains(path, "{name}/") {
			continue // a subresource
		}
		if strings.Contains(post.GVK.Version, "alpha") || strings.Contains(post.GVK.Version, "beta") {
			continue // not served unless somebody asks for it
		}
		apiVersion := strings.TrimPrefix(post.GVK.Group+"/"+post.GVK.Version, "/")
		name := apiVersion + "/" + post.GVK.Kind
		k := out[name]
		if k == nil {
			k = &kind{Schema: map[string]any{"$ref": defined[post.GVK]}}
			out[name] = k
		}
		k.Namespaced = k.Namespaced || strings.Contains(path, "/namespaces/{namespace}/")
	}
	return out
}
