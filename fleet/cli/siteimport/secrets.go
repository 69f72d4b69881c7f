package siteimport

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/sheet"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

const (
	secretFileHeader = "# yaml-language-server: $schema=../.atoll/encrypted.schema.json\n" +
		"# Written by `atoll fleet secret import`. To remove a site's value, delete its line.\n"
	// secretFileRoom leaves room for the header and the indentation below repo.MaxFileBytes.
	secretFileRoom = repo.MaxFileBytes * 7 / 8
)

// Secrets are the secret variables of a repository's sites.
type Secrets struct {
	files fs.FS
	fleet *repo.Fleet
	read  map[string]*secretFile // by path
}

type secretFile struct {
	Variable  string            `yaml:"variable"`
	Encrypted map[string]string `yaml:"encrypted"` // by site

	bytes   int
	changed bool
}

// SecretsResult is the files to write, and the values that differ, each as SITE/NAME.
type SecretsResult struct {
	Files     map[string][]byte `json:"-"`
	Added     []string          `json:"added,omitempty"`
	Changed   []string          `json:"changed,omitempty"`
	Unchanged int               `json:"unchanged"`
	// Findings are the values that the hub could not encrypt again. They stay as they are.
	Findings repo.Findings `json:"findings,omitempty"`
}

// OpenSecrets reads a repository. Errors: repo.Findings.
func OpenSecrets(files fs.FS) (*Secrets, error) {
	fleet, findings := repo.Load(files)
	return &Secrets{files: files, fleet: fleet, read: map[string]*secretFile{}}, findings.Err()
}

// FromCSV returns the request that sets the secrets of a CSV file. It counts only if there are no problems.
func (s *Secrets) FromCSV(sites []inventory.Site) (items []hubapi.SecretVariable, problems []inventory.Problem) {
	known := secretNames(s.fleet)
	names, reported := map[string]string{}, map[string]bool{} // by the spelling of a column
	for _, row := range sites {
		site := s.fleet.Site(row.Name)
		if site == nil && len(row.Variables) > 0 { // its name is not quoted: the cell may hold a secret that has slipped
			problems = append(problems, inventory.Problem{
				Line: row.Line, Text: "the repository declares no such site", Try: "correct the name, or declare the site first, as with `atoll fleet site import`",
			})
			continue
		}
		seen := map[string]bool{}
		for _, written := range slices.Sorted(maps.Keys(row.Variables)) {
			if names[written] == "" {
				names[written] = spelling(known, written)
			}
			name, cell := names[written], row.Variables[written]
			given, set := site.Variables[name]
			problem := inventory.Problem{Line: cell.Line, Column: cell.Column}
			switch {
			case reported[name]:
			case !slices.Contains(known, name) && !teamReads(s.fleet, name):
				reported[name] = true
				problem.Text, problem.Try = "no app declares this variable as a secret", "declare it in an app.yaml with `type: secret`, or delete the column"
				if near := config.Nearest(name, known); near != "" {
					problem.Try = "did you mean " + near + "?"
				}
			case seen[name]:
				reported[name] = true
				problem.Text, problem.Try = "another column sets the same variable", "keep one of them"
			case set && !secrets.IsEncryptedVariable(given.Value):
				problem.Text, problem.Try = fmt.Sprintf("%s:%d sets it in clear text", given.File, given.Line), "remove it there"
			case overridden(s.fleet, site, name):
				problem.Text, problem.Try = "would reach no app, because the site has a value for each", "name the column secret:APP."+name
			case sheet.Damage(cell.Text) != "": // it would replace a good value, and a reviewer sees only ciphertext
				looks, try, _ := strings.Cut(sheet.Damage(cell.Text), "; ")
				problem.Text, problem.Try = "looks like "+looks, try
			case len(cell.Text) > secrets.MaxVariableBytes:
				problem.Text, problem.Try = fmt.Sprintf("has more than %d KiB", secrets.MaxVariableBytes>>10), "look for a stray quote, or split the secret"
			default:
				item := itemOf(site, name)
				item.Value, seen[name] = cell.Text, true
				items = append(items, item)
			}
			if problem.Text != "" {
				problems = append(problems, problem)
			}
		}
	}
	return items, problems
}

// Stored returns the request that encrypts the values of some sites again, or without names those of all.
func (s *Secrets) Stored(sites []string) (items []hubapi.SecretVariable, err error) {
	for _, name := range sites {
		if s.fleet.Site(name) == nil {
			return nil, remedy.Wrap(fmt.Errorf("the repository declares no site %q", name), "name a site that has a file in sites/")
		}
	}
	for _, site := range s.fleet.Sites {
		if len(sites) > 0 && !slices.Contains(sites, site.Name) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(site.Variables)) {
			if secrets.IsEncryptedVariable(site.Variables[name].Value) {
				items = append(items, itemOf(site, name))
			}
		}
	}
	return items, nil
}

func itemOf(site *repo.Site, name string) hubapi.SecretVariable {
	encrypted, _ := site.Variables[name].Value.(string)
	return hubapi.SecretVariable{Site: site.Name, Name: name, Region: site.Labels[regionapi.Label], Encrypted: encrypted}
}

// Apply takes the hub's answers, one for each item. A file in which no value changes is not written.
func (s *Secrets) Apply(items []hubapi.SecretVariable, answers []hubapi.EncryptedVariable) (SecretsResult, error) {
	result := SecretsResult{Files: map[string][]byte{}}
	for i, item := range items {
		given, answer := s.fleet.Site(item.Site).Variables[item.Name], answers[i]
		switch {
		case answer.Problem != "":
			result.Findings = append(result.Findings, given.Finding("cannot be decrypted: "+answer.Problem,
				"if only a region has the key, add --region; otherwise "+repo.ImportSecrets))
			continue
		case answer.Encrypted == item.Encrypted:
			result.Unchanged++
			continue
		case item.Encrypted == "":
			result.Added = append(result.Added, item.Site+"/"+item.Name)
		default:
			result.Changed = append(result.Changed, item.Site+"/"+item.Name)
		}
		if err := s.set(item, given.File, answer.Encrypted); err != nil {
			return result, err
		}
	}
	for path, file := range s.read {
		if !file.changed {
			continue
		}
		out := bytes.NewBufferString(secretFileHeader)
		encoder := yaml.NewEncoder(out)
		encoder.SetIndent(2)
		if err := errors.Join(encoder.Encode(file), encoder.Close()); err != nil {
			return result, err
		}
		result.Files[path] = out.Bytes()
	}
	return result, nil
}

// set leaves a value in its file, which is "" for a new one. Without room there, it takes the variable's first file with room.
func (s *Secrets) set(item hubapi.SecretVariable, path, encrypted string) error {
	size := len(item.Site) + len(encrypted)
	for n := 1; ; n++ {
		if path != "" {
			file, err := s.open(path, item.Name)
			if err != nil {
				return err
			}
			if old, had := file.Encrypted[item.Site]; had {
				delete(file.Encrypted, item.Site)
				file.bytes, file.changed = file.bytes-len(item.Site)-len(old), true
			}
			if file.bytes+size <= secretFileRoom {
				file.Encrypted[item.Site], file.bytes, file.changed = encrypted, file.bytes+size, true
				return nil
			}
		}
		if path = repo.SitesFolder + "/" + item.Name; n > 1 {
			path += fmt.Sprint("-", n)
		}
		path += repo.SecretFileSuffix
	}
}

func (s *Secrets) open(path, variable string) (*secretFile, error) {
	if file := s.read[path]; file != nil && file.Variable == variable {
		return file, nil
	}
	file := &secretFile{Variable: variable, Encrypted: map[string]string{}}
	data, err := fs.ReadFile(s.files, path)
	if errors.Is(err, fs.ErrNotExist) {
		s.read[path] = file
		return file, nil
	} else if err != nil {
		return nil, err
	}
	parsed := repo.ParseSecretFile(path, data)
	if parsed == nil || parsed.Variable != variable {
		return nil, remedy.Wrap(fmt.Errorf("%s exists, and does not hold the values of %s", path, variable), "give that file another name")
	}
	for site, given := range parsed.Values {
		file.Encrypted[site], _ = given.Value.(string)
		file.bytes += len(site) + len(file.Encrypted[site])
	}
	s.read[path] = file
	return file, nil
}

// secretNames returns every name by which a site can set a secret variable. The apps of teams are in other
// repositories, so any variable that a team may read can be one.
func secretNames(fleet *repo.Fleet) (names []string) {
	for _, app := range fleet.Apps {
		for _, name := range app.SecretVariables() {
			names = append(names, name, app.Name+"."+name)
		}
	}
	for _, team := range fleet.Teams {
		names = append(names, team.Spec.Variables...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// overridden reports whether a site has an APP.NAME for every app that could read a variable. A new key would then seem
// to be in use while the old one is.
func overridden(fleet *repo.Fleet, site *repo.Site, name string) bool {
	found := false
	for _, app := range fleet.Apps {
		if app.Variables[name].Secret {
			if _, found = site.Variables[app.Name+"."+name]; !found {
				return false
			}
		}
	}
	return found && !teamReads(fleet, name)
}

// teamReads reports whether a team may read a variable, which is NAME or APP.NAME.
func teamReads(fleet *repo.Fleet, name string) bool {
	variable := name[strings.IndexByte(name, '.')+1:]
	return slices.ContainsFunc(fleet.Teams, func(t *repo.Team) bool { return slices.Contains(t.Spec.Variables, variable) })
}
