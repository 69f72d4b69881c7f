// Package kustomization prepares a tree of kustomizations so that kustomize can build it without a network.
//
// kustomize downloads any file that is named by URL and runs git for a remote base, and has no option to stop it.
// Prepare therefore visits every kustomization that the build would, reads it with kustomize's own types, adds pinned
// content to the files, and replaces each address by a local path. The invariant: if Prepare returns no findings, no
// field that kustomize loads holds an address. Whatever cannot be checked is a finding.
package kustomization

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"sigs.k8s.io/kustomize/api/konfig"
	"sigs.k8s.io/kustomize/api/types"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
)

// Limits of what one build may name by reference. All of it is in memory at once.
const (
	maxRepositories = 16
	maxFiles        = 200
)

// Sources supplies pinned content; see fetch.Session.
type Sources interface {
	File(ctx context.Context, address string) ([]byte, error)
	Git(ctx context.Context, ref lockfile.GitRef) (files fs.FS, commit string, err error)
	IsFile(ctx context.Context, address string, ref lockfile.GitRef, accept func([]byte) error) (bool, error)
}

// Input is a kustomization to prepare.
type Input struct {
	Files   fs.FS
	Dir     string
	NamedAt repo.Finding // where Dir is named
	Sources Sources
	// Build runs kustomize on a directory that has been prepared. It is needed for plugin configurations that a
	// kustomization produces.
	Build func(files fs.FS, dir string) ([]map[string]any, error)
}

// Prepared is what kustomize is to see.
type Prepared struct {
	Files   fs.FS
	Dir     string
	Named   []string // the kustomizations and the manifests that they name
	Patches []string
	// Encrypted must be attached to each object of the build.
	Encrypted *secrets.GeneratorFiles
	// Written is Files with the authors' line numbers in all manifests.
	Written fs.FS
	// Objections refuse a new commit, although kustomize can build it.
	Objections, Warnings repo.Findings
	// Ignored is the text of the authors' own files that kustomize skips without a word.
	Ignored repo.Findings
}

// Prepare checks the kustomizations that in.Dir builds on, and makes all their references local.
func Prepare(ctx context.Context, in Input) (*Prepared, repo.Findings) {
	p := &preparer{
		in: in, files: layerfs.New(in.Files), visiting: map[string]bool{}, done: map[string]bool{},
		mounts: map[lockfile.GitRef]string{},
	}
	p.written = layerfs.New(p.files)
	p.directory(ctx, in.Dir, in.NamedAt)
	return &Prepared{p.files, in.Dir, p.named, p.patches, &p.encrypted, p.written, p.objections, p.warnings, p.ignored}, p.findings
}

type preparer struct {
	in             Input
	files, written *layerfs.FS
	visiting, done map[string]bool // by path
	mounts         map[lockfile.GitRef]string
	fetched        int // files
	wrappers       int
	named, patches []string
	encrypted      secrets.GeneratorFiles
	findings       repo.Findings
	objections     repo.Findings
	warnings       repo.Findings
	ignored        repo.Findings
}

// document is the kustomization that is being prepared.
type document struct {
	dir, file string
	root      *yaml.Node // for line numbers
	changed   bool
}

// at returns the place of the first scalar that is text.
func (d *document) at(key, text string) repo.Finding {
	var search func(n *yaml.Node) int
	search = func(n *yaml.Node) int {
		if n.Kind == yaml.ScalarNode && n.Value == text {
			return n.Line
		}
		for _, child := range n.Content {
			if line := search(child); line > 0 {
				return line
			}
		}
		return 0
	}
	place := repo.Finding{File: d.file, Key: key}
	if d.root != nil {
		place.Line = search(d.root)
	}
	return place
}

func (p *preparer) refuse(at repo.Finding, err error) {
	at.Text, at.Try = err.Error(), remedy.Of(err)
	p.findings = append(p.findings, at)
}

func (p *preparer) directory(ctx context.Context, dir string, from repo.Finding) {
	if p.visiting[dir] {
		p.refuse(from, remedy.Wrap(fmt.Errorf("%s builds on itself", dir), "remove the entry that closes the cycle"))
		return
	}
	if p.done[dir] {
		return
	}
	p.visiting[dir], p.done[dir] = true, true
	defer delete(p.visiting, dir)
	found := false
	for _, name := range konfig.RecognizedKustomizationFileNames() {
		file := path.Join(dir, name)
		if _, err := fs.Stat(p.files, file); !errors.Is(err, fs.ErrNotExist) {
			found = true
			p.kustomization(ctx, &document{dir: dir, file: file})
		}
	}
	if !found {
		p.refuse(from, remedy.Wrap(fmt.Errorf("there is no kustomization.yaml in %s", dir), "add one, or name another directory"))
	}
}

// read returns a YAML file. What is wrong with it gets a line number here, and aliases that grow without bounds
// never reach kustomize.
func (p *preparer) read(file string) (data []byte, docs []repo.Document, ok bool) {
	p.named = append(p.named, file)
	data, err := repo.ReadFile(p.files, file)
	if err != nil {
		p.refuse(repo.Finding{File: file}, err)
		return nil, nil, false
	}
	data = p.decode(file, data)
	docs, findings := repo.ParseYAML(file, data)
	p.findings = append(p.findings, findings...)
	return data, docs, len(findings) == 0
}

func (p *preparer) checkManifest(file string) {
	if !p.done[file] {
		p.done[file] = true
		if data, docs, ok := p.read(file); ok {
			p.warnIfEmpty(file, data)
			p.checkIdentities(docs)
			p.reencode(file, data, docs)
		}
	}
}

func (p *preparer) kustomization(ctx context.Context, d *document) {
	data, docs, ok := p.read(d.file)
	if !ok {
		return
	}
	for i, doc := range docs {
		if i == 0 {
			d.root = doc.Root
		} else if len(doc.Root.Content) > 0 {
			p.noteIgnored(repo.Finding{File: d.file, Line: doc.Root.Line,
				Text: "kustomize reads only the first document of a kustomization", Try: "move these keys above the ---"})
		}
	}
	var k types.Kustomization
	if err := k.Unmarshal(data); err != nil {
		p.refuse(repo.Finding{File: d.file}, remedy.Wrap(err, "run `kubectl kustomize %s` to see it alone", d.dir))
		return
	}
	//lint:ignore SA1019 kustomize still reads the deprecated fields
	bases, oldCharts := k.Bases, k.HelmChartInflationGenerator
	if len(k.HelmCharts)+len(oldCharts) > 0 {
		p.refuse(d.at("helmCharts", "helmCharts"), errHelm())
	}
	for _, list := range []struct {
		key     string
		entries []string
	}{{"resources", k.Resources}, {"bases", bases}, {"components", k.Components}} {
		for i, entry := range list.entries {
			at := d.at(fmt.Sprintf("%s[%d]", list.key, i), entry)
			if local, _ := p.entry(ctx, d, at, entry, list.key == "components"); local != entry {
				list.entries[i], d.changed = local, true
			}
		}
	}
	p.fileFields(ctx, d, &k)
	k.Generators = p.plugins(ctx, d, "generators", k.Generators)
	k.Transformers = p.plugins(ctx, d, "transformers", k.Transformers)
	k.Validators = p.plugins(ctx, d, "validators", k.Validators)
	if !d.changed {
		return
	}
	rewritten, err := json.Marshal(k)
	if err != nil {
		p.refuse(repo.Finding{File: d.file}, err)
	}
	p.files.Add(d.file, rewritten)
}

func errHelm() error {
	return remedy.Wrap(errors.New("kustomize would have to run helm, which is not available here"),
		"make the chart an app of its own, with `chart:` and `patches:` in app.yaml")
}

// entry prepares a file or a directory that a kustomization builds on. It returns what kustomize is to read in its
// place, and that path from the root; the latter is empty after a finding.
func (p *preparer) entry(ctx context.Context, d *document, at repo.Finding, entry string, onlyDir bool) (local, full string) {
	var err error
	switch {
	case isURL(entry) || (mayBeGit(entry) && !p.isLocalFile(d, entry, onlyDir)):
		local, err = p.fetch(ctx, d, entry, onlyDir)
	default:
		local, err = entry, checkLocal(d.dir, entry)
		if mayBeGit(entry) {
			local = "./" + entry // kustomize would try to clone it if it were no manifest
		}
	}
	if err != nil {
		p.refuse(at, err)
		return entry, ""
	}
	full = path.Join(d.dir, local)
	info, err := fs.Stat(p.files, full)
	switch {
	case err != nil && strings.Contains(full, fetch.MountDir):
		p.refuse(at, remedy.Wrap(fmt.Errorf("there is no %s", full), "check the path and the ref; submodules and links to directories are not fetched"))
		return entry, ""
	case err != nil:
		p.refuse(at, remedy.Wrap(fmt.Errorf("there is no %s", full), "add the file, or remove the entry"))
		return entry, ""
	case info.IsDir():
		p.directory(ctx, full, at)
	default:
		p.checkManifest(full)
	}
	return local, full
}

// isLocalFile reports whether an entry such as icon@2x.yaml is a file after all. kustomize tries that first too.
func (p *preparer) isLocalFile(d *document, entry string, onlyDir bool) bool {
	info, err := fs.Stat(p.files, path.Join(d.dir, entry))
	return !onlyDir && err == nil && info.Mode().IsRegular()
}

// checkLocal keeps a path inside the repository that names it, whether that is the fleet's or a fetched one.
func checkLocal(dir, entry string) error {
	if mounted, ok := strings.CutPrefix(dir, fetch.MountDir+"/"); ok {
		_, dir, _ = strings.Cut(mounted, "/")
	}
	full := path.Join(dir, entry)
	switch {
	case path.IsAbs(entry) || strings.Contains(entry, `\`) || !fs.ValidPath(full):
		return remedy.Wrap(fmt.Errorf("%q leads out of the repository", entry), "name a file of this repository, with / between directories")
	case slices.Contains(strings.Split(entry, "/"), fetch.MountDir):
		return remedy.Wrap(fmt.Errorf("the name %s is reserved for fetched content", fetch.MountDir), "rename the directory")
	}
	return nil
}

// fetch adds a remote resource or base, and returns its path from the kustomization.
func (p *preparer) fetch(ctx context.Context, d *document, entry string, onlyDir bool) (string, error) {
	address, err := parseGit(entry)
	if isURL(entry) && !onlyDir {
		isFile := true
		if err == nil {
			if isFile, err = p.in.Sources.IsFile(ctx, entry, address.GitRef, holdsObjects); err != nil {
				return "", err
			}
		}
		if isFile {
			return p.fetchFile(ctx, d, entry)
		}
	}
	if err != nil {
		return "", remedy.Wrap(err, "write a remote base as https://host/owner/repository//directory?ref=TAG")
	}
	mount, ok := p.mounts[address.GitRef]
	if !ok {
		if len(p.mounts) >= maxRepositories {
			return "", fmt.Errorf("the build names more than %d Git revisions", maxRepositories)
		}
		files, commit, err := p.in.Sources.Git(ctx, address.GitRef)
		if err != nil {
			return "", err
		}
		mount = path.Join(fetch.MountDir, shortName(address.Repository)+"@"+commit[:12])
		if !p.done[mount+"/"] { // a second ref to one commit must not replace files that have been checked
			p.done[mount+"/"] = true
			p.files.Mount(mount, files)
		}
		p.mounts[address.GitRef] = mount
	}
	return relative(d.dir, path.Join(mount, address.Dir)), nil
}

// fetchFile adds a file below the kustomization's own directory, the only place that kustomize loads files from.
func (p *preparer) fetchFile(ctx context.Context, d *document, address string) (string, error) {
	if p.fetched++; p.fetched > maxFiles {
		return "", fmt.Errorf("the build names more than %d files by URL", maxFiles)
	}
	data, err := p.in.Sources.File(ctx, address)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(address))
	local := fmt.Sprintf("%s/%x-%s", fetch.MountDir, sum[:6], shortName(address))
	p.files.Add(path.Join(d.dir, local), data)
	d.changed = true
	return local, nil
}
