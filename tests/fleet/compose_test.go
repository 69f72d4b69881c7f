package fleet_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// dockerService is a service as `docker-compose config` prints it.
type dockerService struct {
	Image               string
	Entrypoint, Command []string
	Environment         map[string]*string
	Ports               []struct {
		HostIP              string `json:"host_ip"`
		Published, Protocol string
		Target              int
	}
	Volumes []struct {
		Type, Source, Target string
		ReadOnly             bool `json:"read_only"`
	}
}

// importedApp holds an app's objects, with the Secrets decrypted.
type importedApp struct {
	pods     map[string]corev1.PodSpec // by container name
	services []corev1.ServiceSpec
	data     map[string]string // of ConfigMaps and Secrets, by KIND/NAME/KEY
}

var (
	composeFileName = regexp.MustCompile(`^(docker-)?compose\.ya?ml$`)
	refusedKey      = regexp.MustCompile(`(?m)^\S+: (?:(\$)\{|(?:services\.[^.: ]+\.)?([\w.-]+): )`)
)

// TestComposeFiles imports every project below ATOLL_COMPOSE_PROJECTS, and compares the manifests with what Docker
// Compose reads. A project that is refused gets a second try, with images for what it builds and with privileges.
func TestComposeFiles(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Compose)
	docker, projects := os.Getenv("ATOLL_DOCKER_COMPOSE"), os.Getenv("ATOLL_COMPOSE_PROJECTS")
	if docker == "" || projects == "" {
		t.Skip("needs ATOLL_DOCKER_COMPOSE and ATOLL_COMPOSE_PROJECTS: scripts/soak compose")
	}
	keys := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
	counts := map[string]int{}
	noError(t, filepath.WalkDir(projects, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && composeFileName.MatchString(entry.Name()) {
			t.Run(strings.TrimPrefix(path, projects+"/"), func(t *testing.T) {
				for _, outcome := range compareProject(t, docker, path, keys) {
					counts[outcome]++
				}
			})
		}
		return err
	}))
	for _, outcome := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%4d %s", counts[outcome], outcome)
	}
	if imported := counts["imported"] + counts["imported with flags"]; imported == 0 {
		t.Errorf("no project below %s was imported", projects)
	}
}

func compareProject(t *testing.T, docker, path string, keys *secrets.Keyring) (outcomes []string) {
	root := t.TempDir()
	run := func(argv ...string) (stdout, stderr string, err error) {
		var out, errs bytes.Buffer
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = root, []string{"HOME=" + root}, &out, &errs
		err = cmd.Run()
		return out.String(), errs.String(), err
	}
	importIt := func(flags ...string) (refusals string) {
		out, errs, err := run(append([]string{binary(t), "fleet", "app", "import", path, "--dir", "app", "--hub-recipient", keys.Recipient()}, flags...)...)
		if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == 3 && !strings.Contains(out, "the generated") {
			return out
		} else if err != nil {
			t.Fatalf("import: %v\n%s%s", err, out, errs)
		}
		return ""
	}
	printed, _, err := run(docker, "--file", path, "config")
	if err != nil {
		if importIt() == "" {
			t.Error("imported a project that Docker Compose rejects")
		}
		return []string{"rejected by Docker Compose too"}
	}
	var want struct{ Services map[string]*dockerService }
	noError(t, yaml.Unmarshal([]byte(strings.ReplaceAll(printed, "$$", "$")), &want)) // the output is a Compose file again
	outcome := "imported"
	if importIt() != "" {
		flags := []string{"--allow-privileged"}
		for name, s := range want.Services {
			if s.Image == "" {
				s.Image = "hub.example.com/built:1"
				flags = append(flags, "--image", name+"="+s.Image)
			}
		}
		if refusals := importIt(flags...); refusals != "" {
			t.Log(refusals)
			for _, match := range refusedKey.FindAllStringSubmatch(refusals, -1) {
				outcomes = append(outcomes, "refused for "+cmp.Or(match[2], "an unset variable"))
			}
			slices.Sort(outcomes)
			return append(slices.Compact(outcomes), "refused")
		}
		outcome = "imported with flags"
	}
	noError(t, os.WriteFile(filepath.Join(root, "fleet.yaml"), []byte("fleet: 1\n"), 0o600))
	if out, errs, err := run(binary(t), "fleet", "plan"); err != nil || strings.Count(out, "warning:") > strings.Count(out, "writes to the node's") {
		t.Errorf("plan: %v\n%s%s", err, out, errs)
	}
	app := readImportedApp(t, filepath.Join(root, "app"), keys)
	if len(app.pods) != len(want.Services) {
		t.Errorf("%d containers for %d services", len(app.pods), len(want.Services))
	}
	for name, s := range want.Services {
		app.compare(t, strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(name)), s)
	}
	return []string{outcome}
}

func readImportedApp(t *testing.T, dir string, keys *secrets.Keyring) importedApp {
	app := importedApp{pods: map[string]corev1.PodSpec{}, data: map[string]string{}}
	for _, path := range checktest.Must(filepath.Glob(filepath.Join(dir, "*-*.yaml"))) {
		for text := range bytes.SplitSeq(checktest.Must(os.ReadFile(path)), []byte("\n---\n")) {
			var o struct {
				Kind     string
				Metadata struct{ Name string }
				Data     map[string]string
				Spec     struct {
					Template corev1.PodTemplateSpec
					Type     corev1.ServiceType
					Ports    []corev1.ServicePort
					Selector json.RawMessage
				}
			}
			noError(t, yaml.Unmarshal(text, &o))
			for key, value := range o.Data {
				app.data[o.Kind+"/"+o.Metadata.Name+"/"+key] = value
			}
			for _, c := range slices.Concat(o.Spec.Template.Spec.InitContainers, o.Spec.Template.Spec.Containers) {
				app.pods[c.Name] = corev1.PodSpec{Containers: []corev1.Container{c}, Volumes: o.Spec.Template.Spec.Volumes}
			}
			if o.Spec.Type == corev1.ServiceTypeLoadBalancer {
				spec := corev1.ServiceSpec{Ports: o.Spec.Ports}
				noError(t, json.Unmarshal(o.Spec.Selector, &spec.Selector))
				app.services = append(app.services, spec)
			}
			if o.Kind == "Secret" {
				var object map[string]any
				noError(t, yaml.Unmarshal(text, &object))
				for _, v := range checktest.Must(keys.Open(object)) {
					app.data["Secret/"+o.Metadata.Name+"/"+v.Path[1]] = fmt.Sprint(v.Value)
				}
			}
		}
	}
	return app
}

// compare expands variables and commands with the kubelet's own code.
func (app importedApp) compare(t *testing.T, name string, want *dockerService) {
	pod, ok := app.pods[name]
	if !ok {
		t.Errorf("no container %s", name)
		return
	}
	equal := func(what string, got, want any) {
		if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			t.Errorf("%s of %s:\n got %q\nwant %q", what, name, got, want)
		}
	}
	c, env := pod.Containers[0], map[string]string{}
	for _, v := range c.Env {
		if env[v.Name] = expansion.Expand(v.Value, expansion.MappingFuncFor(env)); v.ValueFrom != nil {
			env[v.Name] = app.data["Secret/"+v.ValueFrom.SecretKeyRef.Name+"/"+v.ValueFrom.SecretKeyRef.Key]
		}
	}
	expand := func(words []string) (expanded []string) {
		for _, word := range words {
			expanded = append(expanded, expansion.Expand(word, expansion.MappingFuncFor(env)))
		}
		return expanded
	}
	if want.Entrypoint != nil && len(want.Entrypoint) == 0 {
		want.Entrypoint, want.Command = want.Command, nil
	}
	equal("image", c.Image, want.Image)
	equal("entrypoint", expand(c.Command), want.Entrypoint)
	equal("command", expand(c.Args), want.Command)
	wantEnv := map[string]string{}
	for key, value := range want.Environment {
		if value != nil {
			wantEnv[key] = *value
		}
	}
	maps.DeleteFunc(env, func(key, _ string) bool {
		return strings.HasPrefix(key, "COMPOSE_ARG_") || key == "COMPOSE_HEALTHCHECK"
	})
	equal("environment", env, wantEnv)

	var ports, wantPorts []string
	for _, s := range app.services {
		for _, p := range s.Ports {
			if s.Selector["app.kubernetes.io/name"] == name {
				ports = append(ports, fmt.Sprint(p.Port, ":", p.TargetPort.IntVal, "/", strings.ToLower(string(p.Protocol))))
			}
		}
	}
	for _, p := range want.Ports {
		if p.HostIP != "127.0.0.1" {
			wantPorts = append(wantPorts, fmt.Sprint(p.Published, ":", p.Target, "/", p.Protocol))
		}
	}
	equal("ports", ports, wantPorts)
	app.compareVolumes(t, pod, want)
}

func (app importedApp) compareVolumes(t *testing.T, pod corev1.PodSpec, want *dockerService) {
	mounts := pod.Containers[0].VolumeMounts
	for _, v := range want.Volumes {
		if v.Source == v.Target && (v.Source == "/etc/localtime" || v.Source == "/etc/timezone") {
			continue // replaced by TZ
		}
		i := slices.IndexFunc(mounts, func(m corev1.VolumeMount) bool { return m.MountPath == v.Target })
		if i < 0 || (v.ReadOnly && !mounts[i].ReadOnly) {
			t.Errorf("%+v is not among %+v", v, mounts)
			continue
		}
		fileName := mounts[i].SubPath // of a single file, whose source already includes the name
		isTree := fileName == "tree"
		if isTree { // a directory's placeholders, which the following mounts cover
			i, fileName = i+1, ""
		}
		got := pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == mounts[i].Name })]
		switch {
		case v.Type == "bind" && got.Projected != nil:
			for _, source := range got.Projected.Sources {
				object, items := "", []corev1.KeyToPath(nil)
				if source.Secret != nil {
					object, items = "Secret/"+source.Secret.Name, source.Secret.Items
				} else {
					object, items = "ConfigMap/"+source.ConfigMap.Name, source.ConfigMap.Items
				}
				for _, item := range items {
					covers := func(m corev1.VolumeMount) bool {
						return m.Name == got.Name && m.SubPath == item.Path && m.MountPath == filepath.Join(v.Target, item.Path)
					}
					if isTree && !slices.ContainsFunc(mounts, covers) {
						t.Errorf("%s of %s is not among %+v", item.Path, v.Source, mounts)
					}
					content, err := os.ReadFile(filepath.Join(v.Source, strings.TrimPrefix(item.Path, fileName)))
					if text, isText := app.data[object+"/"+item.Key]; err != nil || (isText && text != string(content)) {
						t.Errorf("%s of %s differs: %v", item.Path, v.Source, err)
					}
				}
			}
		case v.Type == "bind" && got.HostPath != nil && got.HostPath.Path == v.Source:
		case v.Type == "tmpfs" && got.EmptyDir != nil:
		case v.Type != "tmpfs" && got.PersistentVolumeClaim != nil && mounts[i].ReadOnly == v.ReadOnly:
		default:
			t.Errorf("%+v became %+v", v, got)
		}
	}
}
