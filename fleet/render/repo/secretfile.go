package repo

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
)

// TypeSecret declares a variable whose values are encrypted. To sites it is a string with wire.Variable.Secret.
const TypeSecret = "secret"

// SecretFileSuffix ends the name of a SecretFile.
const SecretFileSuffix = ".enc.yaml"

// ImportSecrets is the remedy for a secret variable without an encrypted value.
const ImportSecrets = "set it with `atoll fleet secret import`"

// SecretFile holds the encrypted values of one variable. It lies beside the site files, so that the command which writes it
// never has to edit those. Load adds its values to the variables of the sites.
type SecretFile struct {
	Variable string           // NAME or APP.NAME
	Values   map[string]Given // by site

	at Given // of the variable's name
}

// NamesSecretFile reports whether a path is that of a SecretFile.
func NamesSecretFile(name string) bool {
	return strings.HasPrefix(name, SitesFolder+"/") && strings.HasSuffix(name, SecretFileSuffix)
}

// ParseSecretFile returns nil for a file that has findings, or that is no SecretFile.
func ParseSecretFile(name string, data []byte) *SecretFile {
	l := &loader{fleet: &Fleet{}}
	l.parseSites(name, data)
	if len(l.findings) > 0 || len(l.secretFiles) == 0 {
		return nil
	}
	return l.secretFiles[0]
}

func (l *loader) readSecretFile(v value) {
	fields := v.fields("variable", "encrypted")
	name := fields["variable"]
	file := &SecretFile{Variable: name.required(v, "variable"), Values: map[string]Given{}, at: Given{File: v.file, Line: v.node.Line, Key: "variable"}}
	each(fields["encrypted"].fields(), func(site string, f value) {
		if !secrets.IsEncryptedVariable(f.node.Value) {
			f.finding("is not encrypted", "remove the line, amend the commit, and %s", ImportSecrets)
			return
		}
		file.Values[site] = Given{Value: f.node.Value, File: f.file, Line: f.node.Line, Key: f.key}
	})
	if file.Variable != "" {
		l.secretFiles = append(l.secretFiles, file)
	}
}

// addSecrets gives the sites, which must be sorted, their encrypted values.
func (l *loader) addSecrets() {
	f := l.fleet
	copied := make([]bool, len(f.Sites))
	for _, file := range l.secretFiles {
		var undeclared []string
		for site, given := range file.Values {
			i, declared := f.siteIndex(site)
			if !declared {
				undeclared = append(undeclared, site)
				continue
			}
			if other, twice := f.Sites[i].Variables[file.Variable]; twice {
				l.findings = append(l.findings, other.Finding(fmt.Sprintf("is also set in %s:%d", given.File, given.Line), "keep only one encrypted value"))
			}
			if !copied[i] { // a SiteCache shares the sites
				s := *f.Sites[i]
				s.Variables = make(map[string]Given, len(s.Variables)+1)
				maps.Copy(s.Variables, f.Sites[i].Variables)
				f.Sites[i], copied[i] = &s, true
			}
			f.Sites[i].Variables[file.Variable] = given
		}
		if slices.Sort(undeclared); len(undeclared) > 0 {
			f.Warnings = append(f.Warnings, Finding{
				File: file.at.File, Text: "has values for sites that the repository does not declare: " + prose.Some(undeclared, 3), Try: "delete their lines",
			})
		}
	}
}

// SecretVariables returns the names of the app's secret variables, sorted.
func (a *App) SecretVariables() (names []string) {
	for name, v := range a.Variables {
		if v.Secret {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// checkSecrecy says what is wrong if only one of a variable and its value is secret. It never quotes the value.
func (v Variable) checkSecrecy(x any) (text, try string) {
	switch encrypted := secrets.IsEncryptedVariable(x); {
	case v.Secret && !encrypted:
		return "it is a secret, and this value is in clear text", "remove the value, and " + ImportSecrets
	case !v.Secret && encrypted:
		return "the value is encrypted, and the app does not take it as a secret", "declare the variable with `type: " + TypeSecret + "`"
	}
	return "", ""
}

// readSecretVariable makes the variable required by default, because an empty password is rarely meant.
func readSecretVariable(x *Variable, fields map[string]value) {
	x.Type, x.Secret, x.Required = wire.TypeString, true, true
	for _, key := range []string{"default", "oneOf", "pattern", "min", "max"} {
		if f, ok := fields[key]; ok {
			f.finding("is not for a secret", "take it away")
			delete(fields, key)
		}
	}
}
