package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// maxFileBytes bounds a Compose file and an env file.
const maxFileBytes = 1 << 20

// source is a loaded project.
type source struct {
	project *types.Project
	// model is the merged project as a tree, with paths as they were written. Unlike project, the model also holds the
	// keys that compose-go's schema accepts and its structs lack.
	model        map[string]any
	mainFile     string
	documents    []document      // the last one wins
	interpolated map[string]bool // names of the variables that the Compose files use
	expanded     expansion
}

func (t *translator) load(ctx context.Context) error {
	paths, err := t.composeFiles()
	if err != nil {
		return err
	}
	t.mainFile = paths[0]
	details := types.ConfigDetails{}
	for _, path := range paths {
		d, err := readDocument(path)
		if err != nil {
			return err
		}
		absolute, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		t.documents = append(t.documents, d)
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: absolute, Content: d.text})
	}
	details.WorkingDir = filepath.Dir(details.ConfigFiles[0].Filename)

	named := slices.Clone(t.documents)
	warnings, restore := captureWarnings()
	defer restore()
	if details.Environment, err = t.variables(filepath.Dir(paths[0])); err != nil {
		return err
	}
	for _, d := range named {
		if err := t.readReferences(d, scope{dir: filepath.Dir(paths[0]), variables: details.Environment}); err != nil {
			return err
		}
	}
	if err = t.parse(ctx, details); ctx.Err() != nil {
		return ctx.Err()
	}
	if refused := (repo.Findings{}); errors.As(err, &refused) {
		return refused
	}
	t.reportWarnings(warnings.messages)
	if err != nil && len(t.refusals) == 0 { // otherwise an unset variable is the likely cause
		t.refusals = append(t.refusals, t.loadFinding(err))
	}
	if err != nil {
		return t.refusals.Sorted()
	}
	t.noteUnread()
	return nil
}

// composeFiles follows Docker Compose: an override file is found in a directory, but not beside a named file.
func (t *translator) composeFiles() ([]string, error) {
	first := t.Paths[0]
	if info, err := os.Stat(first); err != nil || !info.IsDir() || len(t.Paths) > 1 {
		override := firstExisting(filepath.Dir(first), cli.DefaultOverrideFileNames)
		if len(override) > 0 && !slices.ContainsFunc(t.Paths, func(p string) bool { return filepath.Clean(p) == override[0] }) {
			t.note(nil, override[0], "not read; to include this file, name it too, or name its directory")
		}
		return t.Paths, nil
	}
	base := firstExisting(first, cli.DefaultFileNames)
	if len(base) == 0 {
		return nil, remedy.Wrap(fmt.Errorf("%s has no compose.yaml or docker-compose.yml", first), "name the Compose file")
	}
	return append(base, firstExisting(first, cli.DefaultOverrideFileNames)...), nil
}

func firstExisting(dir string, names []string) []string {
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return []string{filepath.Join(dir, name)}
		}
	}
	return nil
}

func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err == nil && len(text) > maxFileBytes {
		err = repo.Findings{{File: path, Text: "is larger than 1 MiB", Try: "split the file"}}
	}
	return text, err
}

func (t *translator) parse(ctx context.Context, details types.ConfigDetails) (err error) {
	defer func() {
		// compose-go asserts the types of some values before its schema has checked them.
		if failure := recover(); failure != nil {
			err = fmt.Errorf("a value has the wrong type: %v", failure)
		}
	}()
	dotenv.RegisterFormat("raw", parseRaw)
	t.interpolated = map[string]bool{}
	name, profiles := details.Environment[consts.ComposeProjectName], t.Profiles
	if len(profiles) == 0 {
		profiles = strings.Fields(strings.ReplaceAll(details.Environment[consts.ComposeProfiles], ",", " "))
	}
	options := func(o *loader.Options) {
		o.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(details.WorkingDir)), "app"), name != "")
		o.Profiles, o.Interpolate.Substitute = profiles, t.substitute
	}
	t.project, err = loader.LoadWithContext(ctx, details, options, loader.WithoutUnnecessaryResources, func(o *loader.Options) {
		o.SkipResolveEnvironment, o.SkipResolveLabels = true, true // labels are left out
	})
	if err == nil {
		err = t.resolveEnvironments()
	}
	if err != nil {
		return err
	}
	model, err := loader.LoadModelWithContext(ctx, details, options, func(o *loader.Options) { o.ResolvePaths = false })
	if err != nil {
		return err
	}
	text, err := json.Marshal(model) // leaves only maps, lists and scalars
	if err != nil {
		return err
	}
	return json.Unmarshal(text, &t.model)
}

// quotedValue matches the part of compose-go's messages that repeats a value, which may be a password.
var quotedValue = regexp.MustCompile(`(?s)( in variable name|unterminated quoted value|Invalid template|any \$ with another \$\.).*`)

func (t *translator) loadFinding(err error) repo.Finding {
	text := strings.Join(strings.Fields(quotedValue.ReplaceAllString(err.Error(), "$1")), " ")
	// compose-go passes on its validator's wording for a key that a service cannot have.
	text = strings.Replace(text, " false schema", " is an unknown key", 1)
	try := "correct the file; `docker compose config` reads it in the same way"
	switch missing := new(template.MissingRequiredError); {
	case errors.As(err, &missing):
		try = setVariable(missing.Variable)
	case errors.Is(err, fs.ErrNotExist):
		try = "import where the project is complete; includes from Git or a registry are not fetched"
	}
	return repo.Finding{File: t.mainFile, Text: text, Try: try}
}

// noteUnread names what Docker Compose might have read, and the import has not.
func (t *translator) noteUnread() {
	for name := range t.interpolated {
		if _, inShell := t.Shell(name); inShell && !slices.Contains(t.FromShell, name) {
			t.note(nil, name, "the value in your shell was not used; --env NAME takes it")
		}
	}
	if t.project.Environment[consts.ComposeFilePath] != "" {
		t.note(nil, consts.ComposeFilePath, "not used; name its files on the command line")
	}
	for name, s := range t.project.DisabledServices {
		t.note([]string{"services", name, "profiles"}, name, "left out; --profile "+strings.Join(s.Profiles, " or ")+" includes it")
	}
}
