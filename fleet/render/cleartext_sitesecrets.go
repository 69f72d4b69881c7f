package render

import (
	"bytes"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
)

// This file is the SecretScanner's part for the sites' secret variables.

// ReadSecretVariables returns the names of the secret variables in a commit. It passes over what cannot be read.
func ReadSecretVariables(files fs.FS) (names []string) {
	_ = fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, _ error) error { // this function returns no error
		if name == repo.SitesFolder {
			return fs.SkipDir
		}
		if path.Base(name) != repo.AppFile {
			return nil
		}
		data, _ := repo.ReadFile(files, name)
		eachEntry(entryAt(parseApp(data), "variables"), func(variable string, declaration *yaml.Node) {
			if entryAt(declaration, "type").Value == repo.TypeSecret {
				names = append(names, variable)
			}
		})
		return nil
	})
	return names
}

func (s *SecretScanner) secretVariables() []string {
	if s.SecretVariables == nil {
		return nil
	}
	return s.SecretVariables()
}

// givenSecrets returns the secret variables to which a file could give a value.
func (s *SecretScanner) givenSecrets(name string) []string {
	if name != repo.FleetFile && !strings.HasPrefix(name, repo.SitesFolder+"/") {
		return nil
	}
	return s.secretVariables()
}

// scanGiven finds the clear values that a site or a group gives to secret variables.
func scanGiven(name string, document *yaml.Node, secret []string) (found []ClearSecret) {
	if len(secret) == 0 {
		return nil
	}
	eachEntry(document, func(key string, variables *yaml.Node) {
		if key != "variables" {
			return
		}
		eachEntry(variables, func(variable string, value *yaml.Node) {
			if slices.Contains(secret, variable[strings.LastIndexByte(variable, '.')+1:]) && value.Value != "" && !secrets.IsCipher(value.Value) {
				found = append(found, ClearSecret{
					Finding: repo.Finding{File: name, Line: value.Line, Text: variable + " is a secret variable in clear text; " + repo.ImportSecrets},
					Value:   value.Value,
				})
			}
		})
	})
	return found
}

// scanSecretFile goes by lines, because the file of a large fleet is too large to parse here.
func scanSecretFile(name string, data []byte) (found []ClearSecret) {
	number, inValues := 0, false
	for line := range bytes.Lines(data) {
		number++
		_, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.Trim(value, " \t\r\n\"'")
		if inValues && line[0] == ' ' && len(value) > 0 && !inComment(line, []int{len(line) - 1}) && !secrets.IsEncryptedVariable(string(value)) {
			found = append(found, ClearSecret{
				Finding: repo.Finding{File: name, Line: number, Text: "is not encrypted; " + repo.ImportSecrets}, Value: string(value),
			})
		}
		inValues = inValues || bytes.HasPrefix(line, []byte("encrypted:"))
	}
	return found
}

var secretColumn = regexp.MustCompile(`(?im)(^|[,;\t|])[ "]*secrets? *[:.] *\w[\w. -]*"? *([,;\t|]|\r?$)`)

// isSecretTable reports whether a file is the input of `atoll fleet secret import`.
func isSecretTable(name string, data []byte) bool {
	return slices.Contains([]string{".csv", ".tsv"}, strings.ToLower(path.Ext(name))) && secretColumn.Match(data[:min(len(data), 4<<10)])
}
