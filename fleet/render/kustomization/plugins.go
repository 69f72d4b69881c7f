package kustomization

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"sigs.k8s.io/kustomize/api/konfig"
	"sigs.k8s.io/kustomize/api/provider"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// plugins prepares the entries of generators, transformers or validators. An entry is a configuration written in
// place, a file, or a kustomization that produces configurations, whose patches could put any URL into them. All three
// are therefore evaluated here, and kustomize is given the checked results, written in place.
func (p *preparer) plugins(ctx context.Context, d *document, key string, entries []string) []string {
	var inPlace, named []string // kustomize runs those that are written in place first
	for i, entry := range entries {
		d.changed = true
		at := d.at(fmt.Sprintf("%s[%d]", key, i), entry)
		list := &inPlace
		configs, err := parseObjects([]byte(entry))
		if err != nil {
			list = &named
			if configs, err = p.loadConfigs(ctx, d, at, entry); err != nil {
				p.refuse(at, err)
			}
		}
		for _, config := range configs {
			text, err := p.plugin(ctx, d, at, config)
			if err != nil {
				p.refuse(at, err)
			}
			*list = append(*list, text)
		}
	}
	return append(inPlace, named...)
}

func (p *preparer) loadConfigs(ctx context.Context, d *document, at repo.Finding, entry string) ([]map[string]any, error) {
	_, full := p.entry(ctx, d, at, entry, false)
	if len(p.findings) > 0 { // something may be left unchecked, so kustomize must not run
		return nil, nil
	}
	if info, err := fs.Stat(p.files, full); err == nil && !info.IsDir() {
		data, err := repo.ReadFile(p.files, full)
		if err != nil {
			return nil, err
		}
		return parseObjects(data)
	}
	// A build drops objects that are marked as local configuration, as plugin configurations often are.
	p.wrappers++
	wrapper := path.Join(fetch.MountDir, fmt.Sprint("plugins-", p.wrappers))
	text, err := json.Marshal(struct {
		Resources   []string          `json:"resources"`
		Annotations map[string]string `json:"commonAnnotations"`
	}{[]string{relative(wrapper, full)}, map[string]string{konfig.IgnoredByKustomizeAnnotation: "false"}})
	if err != nil {
		return nil, err
	}
	p.files.Add(path.Join(wrapper, konfig.DefaultKustomizationFileName()), text)
	configs, err := p.in.Build(p.files, wrapper)
	if err != nil { // the beginning of kustomize's message is about the wrapper, which the user has never seen
		text := err.Error()
		if i := strings.LastIndex(text, "recursed accumulation of path "); i >= 0 {
			text = strings.TrimPrefix(text[i:], "recursed accumulation of path ")
		}
		return nil, remedy.Wrap(errors.New(text), "run `kubectl kustomize %s` to see it alone", full)
	}
	return configs, nil
}

// parseObjects reads Kubernetes objects as kustomize does, after a check that aliases stay within bounds.
func parseObjects(data []byte) ([]map[string]any, error) {
	if _, findings := repo.ParseYAML("", data); len(findings) > 0 {
		return nil, errors.New("the content is not YAML")
	}
	resources, err := provider.NewDefaultDepProvider().GetResourceFactory().SliceFromBytes(data)
	if err != nil {
		return nil, remedy.Wrap(errors.New("the content is not a list of objects"), "give each document an apiVersion, a kind and metadata.name")
	}
	var objects []map[string]any
	for _, r := range resources {
		object, err := r.Map()
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
	return objects, nil
}

func holdsObjects(data []byte) error {
	if textfile.Pointer(data) != nil {
		return nil // a file and no repository; reading the file names the cause
	}
	_, err := parseObjects(textfile.Decode(data))
	return err
}

// plugin checks one configuration, and returns it as JSON with local paths in place of URLs.
func (p *preparer) plugin(ctx context.Context, d *document, at repo.Finding, config map[string]any) (string, error) {
	kind, _ := config["kind"].(string)
	if config["apiVersion"] != konfig.BuiltinPluginApiVersion {
		return "", remedy.Wrap(fmt.Errorf("%s of %v is not a builtin plugin; plugins that run a program or a container are refused", kind, config["apiVersion"]),
			"use a plugin with `apiVersion: builtin`, or commit what this one produces")
	}
	if kind == "HelmChartInflationGenerator" {
		return "", errHelm()
	}
	if err := p.localise(ctx, d, at, config); err != nil {
		return "", err
	}
	text, err := json.Marshal(config)
	return string(text), err
}

// localise replaces URLs in the keys that builtin plugins load files from. The plugins ignore letter case in keys.
func (p *preparer) localise(ctx context.Context, d *document, at repo.Finding, config map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		is := func(names ...string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, key) })
		}
		prepare := p.configuration
		switch {
		case key == "<<": // kustomize encodes the configuration once more, and could then merge unchecked keys in
			return errors.New(`a plugin configuration cannot have the key "<<"`)
		case is("replacements"):
			items, _ := config[key].([]any)
			for _, item := range items {
				if replacement, ok := item.(map[string]any); ok {
					if err := p.localise(ctx, d, at, replacement); err != nil {
						return err
					}
				}
			}
			continue
		case is("path", "paths"):
			prepare = p.patch
		case is("files") && config["kind"] == "SecretGenerator":
			prepare = p.secretFile
		case is("envs", "env") && config["kind"] == "SecretGenerator":
			prepare = p.secretEnv
		case is("files"):
			prepare = p.keyedFile
		case is("envs", "env"):
			prepare = p.env
		case !is("targetFilePath"):
			continue
		}
		switch value := config[key].(type) {
		case string:
			config[key] = prepare(ctx, d, at, value)
		case []any:
			for i, item := range value {
				if name, ok := item.(string); ok {
					value[i] = prepare(ctx, d, at, name)
				}
			}
		}
	}
	return nil
}
