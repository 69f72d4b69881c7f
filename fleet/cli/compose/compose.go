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

	"github.com/atollhq/atoll/fleet/render/repo"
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
	Plain           []string                     // patterns of mounted files that stay readable
	Data            []string                     // bind-mounted paths that become replicated volumes
	Seeds           map[string]string            // by claim, the service whose image has its first files; may be empty
	Users           map[string]string            // UID[:GID] by service
	Tasks, Workers  []string                     // services that run once, and for ever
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
		Options: o, notes: map[noteID]noteSubjects{}, objects: map[string][]runtime.Object{}, owners: map[objectID]string{},
		flagsUsed: map[flagValue]bool{}, seeds: map[string]*seed{}, secretValues: map[string]string{},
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
	notes    map[noteID]noteSubjects
	objects  map[string][]runtime.Object // by file name
	owners   map[objectID]string

	binds        []bindMount
	seeds        map[string]*seed  // by claim
	secretValues map[string]string // the name that makes each value a secret
	flagsUsed    map[flagValue]bool
	usesTimeZone bool
	privileged   bool // the namespace needs the Pod Security level privileged
}

func (t *translator) translate() {
	t.nameApp()
	t.checkKeys()
	t.collectSecretValues()
	services := t.nameServices()
	t.collectBinds(services)
	for _, s := range services {
		t.container(s)
		t.security(s)
		t.mounts(s)
	}
	t.prepareSeeds(services)
	t.findReferences(services)
	services = t.foldOneOffs(services)
	for _, s := range services {
		t.addSeeds(s)
		t.workload(s, services)
	}
	t.network(services)
	t.exemptFromSubstitution()
	t.checkSecretBytes()
	t.checkFlags()
}

// flagValue is one use of a repeatable flag.
type flagValue struct{ flag, value string }

// checkFlags refuses a flag that names nothing, since a misspelt --secret would leave a value in clear text.
func (t *translator) checkFlags() {
	for flag, names := range map[string][]string{"image": sortedKeys(t.Images), "user": sortedKeys(t.Users), "task": t.Tasks, "worker": t.Workers} {
		for _, name := range names {
			if _, ok := t.project.Services[name]; !ok {
				t.refuse(nil, fmt.Sprintf("--%s names %q, which is not a service", flag, name),
					"name one of "+strings.Join(t.project.ServiceNames(), ", "))
			} else if flag == "task" && slices.Contains(t.Workers, name) {
				t.refuse(nil, "--task and --worker both name "+name, "keep one of the flags")
			}
		}
	}
	for name := range t.VolumeSizes {
		if _, ok := t.owners[objectID{"claim", label(name)}]; !ok && name != "" {
			t.refuse(nil, fmt.Sprintf("--volume-size names %q, which is not a volume in use", name), "correct the name")
		}
	}
	unused := func(flag string, values []string, is, try string) {
		for _, value := range values {
			if !t.flagsUsed[flagValue{flag, value}] {
				t.refuse(nil, fmt.Sprintf("--%s names %q, which is %s", flag, value, is), try)
			}
		}
	}
	unused("secret", t.Secrets, "neither a variable nor a mounted file", "correct the name; name a file without its directory")
	unused("plain", t.Plain, "not a mounted file, or is declared a secret", "correct the name; name a file without its directory")
	unused("data", t.Data, "not the source of a bind mount", "write the path as the Compose file does")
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
	a.Notes = t.printedNotes()
	return a, nil
}

func (t *translator) appFile() []byte {
	text := fmt.Sprintf("name: %[1]q\nnamespace: %[1]q\ndescription: imported from a Compose file\n", t.Name)
	if t.usesTimeZone {
		text += "# For timezone.yaml. An annotation exempts the objects whose ${...} belongs to a container.\nsubstitute: variables\n"
	} else {
		text += "# A ${...} in these manifests belongs to a container's shell or configuration, and is not a site's variable.\n" +
			"substitute: \"off\"\n"
	}
	if t.privileged {
		text += "namespaceLabels: {pod-security.kubernetes.io/enforce: privileged}\n"
	}
	return []byte(text)
}

func sortedKeys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }
