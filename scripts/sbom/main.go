// Command sbom prints a CycloneDX 1.6 bill of materials for a binary of atoll.
//
// General tools see only the modules of the outer binary. atoll also embeds runc, the containerd shim, the CNI plugins
// and Debian's nft with its libraries, so -bundle names the directory that those were packed from.
//
//	sbom -name atoll -version 1.2.0 -bundle out/bundle/amd64/stage bin/atoll
package main

import (
	"debug/buildinfo"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

type document struct {
	Format      string      `json:"bomFormat"`
	SpecVersion string      `json:"specVersion"`
	Version     int         `json:"version"`
	Metadata    metadata    `json:"metadata"`
	Components  []component `json:"components"`
}

type metadata struct {
	Component component `json:"component"`
}

type component struct {
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl,omitempty"`
}

// inventory holds each component once, by package URL.
type inventory map[string]component

func main() {
	name := flag.String("name", "", "name of the product")
	version := flag.String("version", "", "version of the product")
	bundle := flag.String("bundle", "", "directory of the files that the binary embeds")
	flag.Parse()
	if *name == "" || *version == "" || flag.NArg() != 1 {
		flag.Usage()
		os.Exit(2)
	}
	components, err := collect(flag.Arg(0), *bundle)
	if err == nil {
		out := json.NewEncoder(os.Stdout)
		out.SetIndent("", "  ")
		product := component{Type: "application", Name: *name, Version: *version}
		err = out.Encode(document{"CycloneDX", "1.6", 1, metadata{product}, components})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

func collect(binary, bundle string) ([]component, error) {
	all := inventory{}
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	all.addModules(info)
	if bundle != "" {
		if err := filepath.WalkDir(bundle, all.addBundled); err != nil {
			return nil, err
		}
	}
	var sorted []component
	for _, purl := range slices.Sorted(maps.Keys(all)) {
		sorted = append(sorted, all[purl])
	}
	return sorted, nil
}

func (all inventory) add(kind, name, version string) {
	purl := "pkg:" + kind + "/" + name + "@" + url.QueryEscape(version)
	all[purl] = component{Type: "library", Name: name, Version: version, PURL: purl}
}

func (all inventory) addModules(info *debug.BuildInfo) {
	all.add("golang", "stdlib", strings.TrimPrefix(info.GoVersion, "go"))
	// For runc, the main module is the upstream project.
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Replace != nil {
			m = m.Replace
		}
		if strings.HasPrefix(m.Version, "v") { // not "(devel)", which is this repository
			all.add("golang", m.Path, m.Version)
		}
	}
}

func (all inventory) addBundled(path string, entry fs.DirEntry, err error) error {
	if err != nil || !entry.Type().IsRegular() {
		return err
	}
	if entry.Name() == "VERSIONS" {
		return all.addDebian(path)
	}
	if info, err := buildinfo.ReadFile(path); err == nil { // other files are C libraries, licences and images
		all.addModules(info)
	}
	return nil
}

// addDebian reads the "package version" lines that scripts/bundle/debs.sh writes.
func (all inventory) addDebian(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) != 2 {
			return fmt.Errorf("%s: %q is not a package and its version", path, line)
		}
		all.add("deb/debian", fields[0], fields[1])
	}
	return nil
}
