// Package compose translates a Compose project into an app of plain manifests.
//
// compose-go reads the project, so overrides, includes and interpolation mean what they mean to Docker Compose. Each key
// of the result is translated, left out with a note, or refused; keys.go refuses a key that no list names. The package
// writes no file, and returns secrets only in encrypted form.
package compose

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Options say which project to read, and supply what a Compose file leaves open.
type Options struct {
	// Paths are Compose files, of which later ones override earlier ones, or one directory.
	Paths    []string
	EnvFiles []string // in place of the project's .env
	Profiles []string
	// Shell looks up the user's environment. Only the variables in FromShell are taken from there.
	Shell     func(name string) (string, bool)
	FromShell []string

	Name            string                       // of the app and its namespace; default: the project's name
	Images          map[string]string            // by service
	VolumeSizes     map[string]resource.Quantity // by claim; the key "" replaces DefaultVolumeSize
	Secrets         []string                     // names of further variables and files to encrypt
	AllowPrivileged bool
}

// DefaultVolumeSize is small because a claim can grow but not shrink, and every server must have room for all of it.
const DefaultVolumeSize = "2Gi"

// App is a translated project.
type App struct {
	Name string
	// Notes say where the app behaves differently from the project under Docker.
	Notes []string

	plain, secret map[string][]byte // by file name
}

// HasSecrets reports whether Files needs recipients.
func (a *App) HasSecrets() bool { return len(a.secret) > 0 }

// Files returns the content of the app's directory, with the Secrets encrypted to the given age keys.
func (a *App) Files(recipients []string, now time.Time) (map[string][]byte, error) {
	files := maps.Clone(a.plain)
	for name, text := range a.secret {
		encrypted, err := secrets.Encrypt(text, recipients, "", now)
		if err != nil {
			return nil, fmt.Errorf("encrypt %s: %w", name, err)
		}
		files[name] = encrypted
	}
	return files, nil
}

// Import reads and translates a project. An error of type repo.Findings lists everything that was refused.
// Import must not run beside other users of logrus, whose output it captures.
func Import(ctx context.Context, o Options) (*App, error) {
	t := &translator{
		Options: o, notes: map[string][]string{}, objects: map[string][]runtime.Object{}, owners: map[objectID]string{},
		secretFlagsUsed: map[string]bool{},
	}
	if err := t.load(ctx); err != nil {
		return nil, err
	}
	t.translate()
	if len(t.refusals) > 0 {
		return nil, t.refusals.Sorted()
	}
	return t.app()
}

// translator holds the state of one import.
type translator struct {
	Options
	source

	refusals repo.Findings
	notes    map[string][]string         // subjects by text
	objects  map[string][]runtime.Object // by file name
	owners   map[objectID]string

	secretValues    []string
	secretFlagsUsed map[string]bool
	privileged      bool // the namespace needs the Pod Security level privileged
}

func (t *translator) translate() {
	t.nameApp()
	t.checkKeys()
	t.collectSecretValues()
	services := t.nameServices()
	for _, s := range services {
		t.container(s)
		t.security(s)
		t.mounts(s)
	}
	services = t.foldOneOffs(services)
	for _, s := range services {
		t.workload(s, services)
	}
	t.network(services)
	t.checkSecretBytes()
	t.checkFlags()
}

// checkFlags refuses a flag that names nothing, since a misspelt --secret would leave a value in clear text.
func (t *translator) checkFlags() {
	for name := range t.Images {
		if _, ok := t.project.Services[name]; !ok {
			t.refuse(nil, fmt.Sprintf("--image names %q, which is not a service", name),
				"name one of "+strings.Join(t.project.ServiceNames(), ", "))
		}
	}
	for name := range t.VolumeSizes {
		if _, ok := t.owners[objectID{"claim", label(name)}]; !ok && name != "" {
			t.refuse(nil, fmt.Sprintf("--volume-size names %q, which is not a volume in use", name), "correct the name")
		}
	}
	for _, name := range t.Secrets {
		if !t.secretFlagsUsed[name] {
			t.refuse(nil, fmt.Sprintf("--secret names %q, which is neither a variable nor a mounted file", name),
				"correct the name; name a file without its directory")
		}
	}
}

// refuse records that the key at a path cannot be translated. A nil path stands for the whole project.
func (t *translator) refuse(at []string, text, try string) {
	file, line := t.locate(at)
	t.refusals = append(t.refusals, repo.Finding{File: file, Line: line, Key: printable(strings.Join(at, ".")), Text: text, Try: try})
}

// note records a difference from Docker. Subjects with the same text share a line.
func (t *translator) note(subject, text string) {
	if !slices.Contains(t.notes[text], subject) {
		t.notes[text] = append(t.notes[text], subject)
	}
}

func (t *translator) add(file string, object runtime.Object) {
	t.objects[file+".yaml"] = append(t.objects[file+".yaml"], object)
}

func (t *translator) app() (*App, error) {
	a := &App{Name: t.Name, plain: map[string][]byte{"app.yaml": t.appFile()}, secret: map[string][]byte{}}
	for file, objects := range t.objects {
		text, err := encode(objects)
		if err != nil {
			return nil, fmt.Errorf("write %s: %w", file, err)
		}
		if objects[0].GetObjectKind().GroupVersionKind().Kind == "Secret" {
			a.secret[file] = text
		} else {
			a.plain[file] = text
		}
	}
	for text, subjects := range t.notes {
		slices.Sort(subjects)
		a.Notes = append(a.Notes, printable(strings.Join(subjects, ", ")+": "+text))
	}
	slices.Sort(a.Notes)
	return a, nil
}

func (t *translator) appFile() []byte {
	text := fmt.Sprintf("name: %[1]q\nnamespace: %[1]q\ndescription: imported from a Compose file\n"+
		"# A ${...} in these manifests belongs to a container's shell or configuration, and is not a site's variable.\n"+
		"substitute: \"off\"\n", t.Name)
	if t.privileged {
		text += "namespaceLabels: {pod-security.kubernetes.io/enforce: privileged}\n"
	}
	return []byte(text)
}

func sortedKeys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }
