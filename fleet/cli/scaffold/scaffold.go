// Package scaffold writes a new fleet repository, and the JSON Schemas that give editors completion in one.
//
// The schemas are an aid, not the check: package repo decides what is valid. Tests hold the two to the same keys.
package scaffold

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// SchemaDir holds the schemas in a repository. The hub ignores directories whose names start with a dot.
const SchemaDir = ".atoll"

const settingsFile = "apps/settings/settings.yaml"

//go:embed starter
var starter embed.FS

// Init writes a minimal repository into dir and returns the files' names. If one of them exists, it writes nothing.
// recipient returns the public key for the sites' backups.
func Init(dir string, recipient func() (string, error)) ([]string, error) {
	files, err := schemaFiles("")
	if err != nil {
		return nil, err
	}
	source, err := fs.Sub(starter, "starter")
	if err != nil {
		return nil, err
	}
	err = fs.WalkDir(source, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name], err = fs.ReadFile(source, name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := checkNew(dir, "--schemas", files); err != nil { // before a key is made
		return nil, err
	}
	key, err := recipient()
	if err != nil {
		return nil, err
	}
	files[settingsFile] = bytes.Replace(files[settingsFile], []byte("RECIPIENT"), []byte(key), 1)
	return write(dir, files)
}

// checkNew refuses a directory that has a fleet or one of the files. refresh are the flags that the remedy names.
func checkNew(dir, refresh string, files map[string][]byte) error {
	if path := firstExisting(dir, append([]string{repo.FleetFile}, slices.Sorted(maps.Keys(files))...)...); path != "" {
		return remedy.Wrap(fmt.Errorf("%s already exists", path),
			"name a new directory, or refresh the schemas of an existing repository with `atoll fleet init %s %s`", refresh, dir)
	}
	return nil
}

// firstExisting returns the path of the first of some files that dir has, or "".
func firstExisting(dir string, names ...string) string {
	for _, name := range names {
		path := filepath.Join(dir, name)
		if _, err := os.Lstat(path); err == nil {
			return path
		}
	}
	return ""
}

// CheckRepository catches a mistyped directory. No file marks a team's repository.
func CheckRepository(dir, team string) error {
	switch {
	case team == "" && firstExisting(dir, repo.FleetFile) == "":
		return remedy.Wrap(fmt.Errorf("%s has no %s", dir, repo.FleetFile),
			"name the root of a fleet repository, add --team for a team's, or create one with `atoll fleet init %s`", dir)
	case firstExisting(dir, ".") == "":
		return remedy.Wrap(fmt.Errorf("%s does not exist", dir), "create the repository with `atoll fleet init --team %s %s`", team, dir)
	}
	return nil
}

// WriteSchemas adds or replaces the schemas in the repository of a team, or of the platform for "".
func WriteSchemas(dir, team string) ([]string, error) {
	if err := CheckRepository(dir, team); err != nil {
		return nil, err
	}
	files, err := schemaFiles(team)
	if err != nil {
		return nil, err
	}
	return write(dir, files)
}

func schemaFiles(team string) (map[string][]byte, error) {
	files := map[string][]byte{}
	for name, s := range schemas() {
		if team != "" && name != "app" {
			continue
		}
		s.Dialect = "http://json-schema.org/draft-07/schema#" // the draft that every editor supports
		text, err := json.MarshalIndent(s, "", "  ")
		if err != nil {
			return nil, fmt.Errorf("encode the %s schema: %w", name, err)
		}
		files[SchemaDir+"/"+name+".schema.json"] = append(text, '\n')
	}
	return files, nil
}

// write goes through os.Root, so that a symbolic link in a cloned repository cannot redirect a file out of dir.
func write(dir string, files map[string][]byte) ([]string, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	names := slices.Sorted(maps.Keys(files))
	for _, name := range names {
		if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return nil, err
		}
		if err := root.WriteFile(name, files[name], 0o644); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// Create writes a repository and its schemas into dir, which must be missing or empty. A missing one appears whole
// or not at all.
func Create(dir string, files map[string][]byte) (err error) {
	all, err := schemaFiles("")
	if err != nil {
		return err
	}
	maps.Copy(all, files)
	dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	staging, err := os.MkdirTemp(filepath.Dir(dir), ".import-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if _, err := write(filepath.Join(staging, "new"), all); err != nil {
		return err
	}
	if _, err := os.Stat(dir); err == nil { // it may be the working directory, which a rename would take from its user
		_, err = write(dir, all)
		return err
	}
	return os.Rename(filepath.Join(staging, "new"), dir)
}
