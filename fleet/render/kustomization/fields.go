package kustomization

import (
	"context"
	"io/fs"
	"path"
	"strings"

	"sigs.k8s.io/kustomize/api/types"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// prepareFunc returns what kustomize is to read in place of the file that a kustomization names.
type prepareFunc func(ctx context.Context, d *document, at repo.Finding, name string) string

// fileFields prepares the fields of a kustomization that name single files. TestEveryFieldIsKnown fails when kustomize
// gains a field, so that somebody decides whether it belongs here.
func (p *preparer) fileFields(ctx context.Context, d *document, k *types.Kustomization) {
	each := func(key string, names []string, prepare prepareFunc) {
		for i, name := range names {
			names[i] = prepare(ctx, d, d.at(key, name), name)
		}
	}
	each("crds", k.Crds, p.configuration)
	each("configurations", k.Configurations, p.configuration)
	if name, ok := k.OpenAPI["path"]; ok {
		k.OpenAPI["path"] = p.configuration(ctx, d, d.at("openapi.path", name), name)
	}
	//lint:ignore SA1019 kustomize still reads the deprecated fields
	merges, jsonPatches := k.PatchesStrategicMerge, k.PatchesJson6902
	for i, patch := range merges {
		merges[i] = types.PatchStrategicMerge(p.patch(ctx, d, d.at("patchesStrategicMerge", string(patch)), string(patch)))
	}
	for i, patch := range jsonPatches {
		jsonPatches[i].Path = p.patch(ctx, d, d.at("patchesJson6902.path", patch.Path), patch.Path)
	}
	for i, patch := range k.Patches {
		k.Patches[i].Path = p.patch(ctx, d, d.at("patches.path", patch.Path), patch.Path)
	}
	for i, replacement := range k.Replacements {
		k.Replacements[i].Path = p.patch(ctx, d, d.at("replacements.path", replacement.Path), replacement.Path)
	}
	generator := func(key string, sources *types.KvPairSources, file, env prepareFunc) {
		each(key+".files", sources.FileSources, file)
		each(key+".envs", sources.EnvSources, env)
		sources.EnvSource = env(ctx, d, d.at(key+".env", sources.EnvSource), sources.EnvSource)
	}
	for i := range k.ConfigMapGenerator {
		generator("configMapGenerator", &k.ConfigMapGenerator[i].KvPairSources, p.keyedFile, p.env)
	}
	for i := range k.SecretGenerator {
		generator("secretGenerator", &k.SecretGenerator[i].KvPairSources, p.secretFile, p.secretEnv)
	}
}

// file returns a local path for a URL, and any other name as it is: kustomize confines those itself.
func (p *preparer) file(ctx context.Context, d *document, at repo.Finding, name string) string {
	if !isURL(name) {
		return name
	}
	local, err := p.fetchFile(ctx, d, name)
	if err != nil {
		p.refuse(at, err)
		return name
	}
	return local
}

// keyedFile is file for a generator's [KEY=]FILE, where the key defaults to the file's name.
func (p *preparer) keyedFile(ctx context.Context, d *document, at repo.Finding, source string) string {
	key, name, ok := strings.Cut(source, "=")
	if !ok {
		key, name = path.Base(source), source
	}
	local := p.file(ctx, d, at, name)
	p.checkData(path.Join(d.dir, local))
	if local == name {
		return source
	}
	return key + "=" + local
}

// patch is file for YAML that changes objects, and that findings about those objects may therefore point to.
func (p *preparer) patch(ctx context.Context, d *document, at repo.Finding, name string) string {
	name = p.file(ctx, d, at, name)
	full := path.Join(d.dir, name)
	if info, err := fs.Stat(p.files, full); err == nil && info.Mode().IsRegular() {
		p.patches = append(p.patches, full)
		p.checkManifest(full)
	}
	return name
}
