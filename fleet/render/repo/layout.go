package repo

import (
	"path"
	"slices"
	"strings"
)

// layout lists the files whose names mean something.
type layout struct {
	fleetFile string   // fleet.yaml in some spelling; empty if there is none
	namedApp  []string // app.yaml in any spelling, whatever is in them
	siteFiles []string
	nested    []string // fleet.yaml in a directory
	warnings  Findings // about files that seem meant to be read, and are not
}

func (y *layout) warn(name, text, try string) {
	y.warnings = append(y.warnings, Finding{File: name, Text: text, Try: try})
}

// note sorts in one file.
func (y *layout) note(name string) {
	top, _, inDirectory := strings.Cut(name, "/")
	extension := path.Ext(name)
	if spells(name, AppFile) {
		y.namedApp = append(y.namedApp, name)
	}
	switch {
	case path.Base(name) == AppFile:
	case !inDirectory && spells(name, FleetFile):
		y.noteFleetFile(name)
	case inDirectory && top == SitesFolder && isYAML(name):
		y.siteFiles = append(y.siteFiles, name)
	case inDirectory && top == SitesFolder && !isProse(name):
		y.warn(name, "is not read: sites are declared in .yaml, .yml and .json files", "save it as YAML, with one document for each site")
	case inDirectory && strings.EqualFold(top, SitesFolder) && isYAML(name), !inDirectory && spells(name, SitesFolder+".yaml"):
		y.warn(name, "is not read: sites are declared in the directory sites/", "move it there, if it declares sites")
	case spells(name, FleetFile):
		y.nested = append(y.nested, name)
	case strings.EqualFold(extension, ".txt") && isYAML(strings.TrimSuffix(name, extension)):
		y.warn(name, "is not read as YAML, because its name ends in "+extension, "remove "+extension+" from the name")
	}
}

func (y *layout) noteFleetFile(name string) {
	if y.fleetFile == "" || name == FleetFile {
		name, y.fleetFile = y.fleetFile, name
	}
	if name != "" {
		y.warn(name, "is not read, because there is also "+y.fleetFile, "keep one of them")
	}
}

// isProse reports whether a file is written for people: no engine's output depends on such a file.
func isProse(name string) bool {
	base := strings.ToLower(path.Base(name))
	stem, _, _ := strings.Cut(base, ".")
	return !isYAML(name) && (slices.Contains([]string{".md", ".rst", ".adoc"}, path.Ext(base)) ||
		slices.Contains([]string{"readme", "license", "licence", "notice", "copying", "owners", "codeowners"}, stem))
}
