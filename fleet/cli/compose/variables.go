package compose

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

// variables returns the values for interpolation. The shell is left out unless asked for, because whatever is
// interpolated ends up in Git and at every site.
func (t *translator) variables(dir string) (types.Mapping, error) {
	values := types.Mapping{}
	for _, name := range t.FromShell {
		value, ok := t.Shell(name)
		if name, _, assigned := strings.Cut(name, "="); !ok || assigned {
			return nil, remedy.Wrap(fmt.Errorf("--env %s: the shell has no such variable", name),
				"export %s, and pass only its name", name)
		}
		values[name] = value
	}
	files := t.EnvFiles
	if info, err := os.Stat(filepath.Join(dir, ".env")); len(files) == 0 && err == nil && !info.IsDir() {
		files = []string{filepath.Join(dir, ".env")}
	}
	fromFiles := types.Mapping{}
	for _, file := range files {
		text, err := readLimited(file)
		if err != nil {
			return nil, err
		}
		if !plaintext.Valid(text) || bytes.Count(text, []byte("\r")) != bytes.Count(text, []byte("\r\n")) {
			return nil, repo.Findings{{File: file, Text: "is not UTF-8 text with LF or CRLF line ends", Try: "save the file in that form"}}
		}
		if err := t.parseEnvFile(document{name: file, text: text}, "", fromFiles, values.Resolve); err != nil {
			return nil, err
		}
	}
	return values.Merge(fromFiles), nil
}

// maxExpansion bounds the text that variables insert. Thirty lines that each double a value would need 10 GB.
const maxExpansion = 16 << 20

// expansion counts the bytes that variables have inserted.
type expansion int64

func (e *expansion) exceeded() bool { return *e > maxExpansion }

// bound returns empty values once the limit is exceeded, because a lookup cannot fail.
func (e *expansion) bound(lookup func(string) (string, bool)) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := lookup(name)
		if *e += expansion(len(value)); e.exceeded() {
			return "", true
		}
		return value, ok
	}
}

func expansionFinding(file string) repo.Finding {
	return repo.Finding{File: file, Text: fmt.Sprintf("variables expand to more than %d MiB", maxExpansion>>20), Try: "use fewer variables that repeat other variables"}
}

// maxPerLine bounds the variables in one line, where compose-go takes quadratic time: minutes for 20,000.
const maxPerLine = 1000

func checkLines(file, text string) error {
	for line := range strings.Lines(text) {
		if strings.Count(line, "${")-strings.Count(line, "$${") > maxPerLine {
			return repo.Findings{{File: file, Text: fmt.Sprintf("a value has more than %d variables in one line", maxPerLine), Try: "split the value"}}
		}
	}
	return nil
}

// readEnvFile adds a file's variables to values. compose-go decides whether a missing file is an error.
func (t *translator) readEnvFile(path, format string, values types.Mapping, outer dotenv.LookupFn) error {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, err := readLimited(path)
	if err != nil {
		return err
	}
	return t.parseEnvFile(document{name: path, text: text}, format, values, outer)
}

func (t *translator) parseEnvFile(d document, format string, values types.Mapping, outer dotenv.LookupFn) error {
	if err := checkLines(d.name, string(d.text)); err != nil {
		return err
	}
	t.documents = slices.Insert(t.documents, 0, d)
	err := dotenv.ParseWithFormat(bytes.NewReader(d.text), d.name, values, t.expanded.bound(func(name string) (string, bool) {
		if value, ok := outer(name); ok {
			return value, true
		}
		return values.Resolve(name)
	}), format)
	if t.expanded.exceeded() {
		return repo.Findings{expansionFinding(d.name)}
	} else if err != nil {
		return repo.Findings{t.loadFinding(err)}
	}
	return nil
}

// resolveEnvironments lets compose-go read the services' env files, after a trial within the limit.
func (t *translator) resolveEnvironments() (err error) {
	for _, name := range t.project.ServiceNames() {
		s := t.project.Services[name]
		values := s.Environment.ToMapping()
		outer := t.project.Environment.Clone().Merge(values)
		for _, file := range s.EnvFiles {
			if err := t.readEnvFile(t.shown(file.Path), file.Format, values, outer.Resolve); err != nil {
				return err
			}
		}
	}
	t.project, err = t.project.WithServicesEnvironmentResolved(false)
	return err
}

func (t *translator) substitute(text string, values template.Mapping) (string, error) {
	if err := checkLines(t.mainFile, text); err != nil {
		return "", err
	}
	text, err := template.Substitute(text, t.expanded.bound(func(name string) (string, bool) {
		if name != consts.ComposeProjectName {
			t.interpolated[name] = true
		}
		return values(name)
	}))
	if t.expanded.exceeded() {
		return "", repo.Findings{expansionFinding(t.mainFile)}
	}
	return text, err
}

func setVariable(name string) string {
	return fmt.Sprintf("set %[1]s in .env or an --env-file, or take it from your shell with --env %[1]s; write $$ for a literal $", name)
}

// warningHook collects what compose-go logs. An unset variable in an env file is reported in no other way.
type warningHook struct{ messages []string }

func (*warningHook) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

func (h *warningHook) Fire(e *logrus.Entry) error {
	h.messages = append(h.messages, e.Message)
	return nil
}

func captureWarnings() (hook *warningHook, restore func()) {
	log, hook := logrus.StandardLogger(), &warningHook{}
	out, level, hooks := log.Out, log.GetLevel(), log.ReplaceHooks(logrus.LevelHooks{})
	log.AddHook(hook)
	log.SetOutput(io.Discard)
	log.SetLevel(logrus.WarnLevel)
	return hook, func() {
		log.ReplaceHooks(hooks)
		log.SetOutput(out)
		log.SetLevel(level)
	}
}

var unsetWarning = regexp.MustCompile(`^The "(\w+)" variable is not set`)

// reportWarnings refuses unset variables, for which Docker Compose inserts nothing: an empty password would go to every site.
func (t *translator) reportWarnings(messages []string) {
	for _, message := range messages {
		if match := unsetWarning.FindStringSubmatch(message); match != nil {
			file, line := t.locateVariable(match[1])
			t.refusals = append(t.refusals, repo.Finding{File: file, Line: line, Key: "${" + match[1] + "}", Text: "is not set", Try: setVariable(match[1])})
		} else if strings.Contains(message, "`version` is obsolete") {
			t.note([]string{"version"}, "version", "left out: Compose ignores this key too")
		} else {
			t.note(nil, "Compose", message)
		}
	}
}

// parseRaw reads an env_file with `format: raw`, which compose-go leaves to its callers. Values are taken as they stand.
func parseRaw(r io.Reader, _ string, values map[string]string, lookup func(string) (string, bool)) error {
	text, err := io.ReadAll(r)
	for line := range strings.Lines(string(plaintext.Decode(text))) {
		name, value, set := strings.Cut(strings.TrimRight(strings.TrimLeft(line, " \t"), "\n"), "=")
		if !set {
			value, set = lookup(name)
		}
		if set && !strings.HasPrefix(name, "#") {
			values[name] = value
		}
	}
	return err
}
