package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rancher/fleet/internal/cmd/cli/apply"
	"github.com/rancher/fleet/internal/cmd/controller/target"
	"github.com/rancher/fleet/internal/helmdeployer"
	"github.com/rancher/fleet/internal/manifest"
	fleetv1 "github.com/rancher/fleet/pkg/apis/fleet.cattle.io/v1alpha1"
	"github.com/rancher/wrangler/v3/pkg/schemes"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"
)

func rancher(ctx context.Context, root string, args []string) (apps []app, err error) {
	objects, err := decodeFile(args[0])
	scheme := schemes.All // with which `fleet apply` prints
	if err := errors.Join(err, fleetv1.AddToScheme(scheme), filepath.WalkDir(".", replaceRemoteCharts)); err != nil {
		return nil, err
	}
	cluster := fake.NewClientBuilder().WithScheme(scheme).Build()
	for _, o := range objects {
		if err := cluster.Create(ctx, o); err != nil {
			return nil, err
		}
	}
	var repos fleetv1.GitRepoList
	if err := cluster.List(ctx, &repos); err != nil {
		return nil, err
	}
	for _, r := range repos.Items {
		bundles, err := bundlesOf(ctx, root, r)
		if err != nil {
			apps = append(apps, app{Name: r.Name, Error: err.Error()})
		}
		for _, o := range bundles {
			bundle, err := typed[fleetv1.Bundle](o)
			if err != nil {
				return nil, err
			}
			targets, _, err := target.New(cluster, cluster).Targets(ctx, bundle, "id")
			if err != nil {
				apps = append(apps, app{Name: bundle.Name, Error: err.Error()})
			}
			for _, t := range targets {
				one := app{Site: t.Cluster.Name, Name: bundle.Name, Namespace: cmp.Or(t.Options.TargetNamespace, t.Options.DefaultNamespace)}
				apps = append(apps, one.with(deploy(ctx, bundle, t.Options)))
			}
		}
	}
	return apps, nil
}

// bundlesOf runs `fleet apply` with the arguments that the GitRepo's job has.
func bundlesOf(ctx context.Context, root string, r fleetv1.GitRepo) ([]object, error) {
	targets := r.Spec.Targets
	if len(targets) == 0 {
		targets = []fleetv1.GitTarget{{Name: "default", ClusterGroup: "default"}}
	}
	text, err := yaml.Marshal(map[string]any{"targets": targets, "targetRestrictions": targets})
	var out bytes.Buffer
	options := apply.Options{
		Namespace: r.Namespace, TargetsFile: filepath.Join(root, ".targets"), TargetNamespace: r.Spec.TargetNamespace, Output: separated{&out},
		DrivenScanSeparator: ":", BundleCreationMaxConcurrency: 1, ImagescanEnabled: true,
	}
	if err := errors.Join(err, os.WriteFile(options.TargetsFile, text, 0o644)); err != nil {
		return nil, err
	}
	create, paths := apply.CreateBundles, r.Spec.Paths
	if len(r.Spec.Bundles) > 0 {
		create, paths = apply.CreateBundlesDriven, nil
		for _, b := range r.Spec.Bundles {
			paths = append(paths, strings.TrimSuffix(b.Base+":"+b.Options, ":"))
		}
	}
	failed := create(ctx, nil, nil, r.Name, paths, options)
	bundles, err := decode(out.Bytes())
	return bundles, errors.Join(failed, err)
}

// separated begins a document with each write.
type separated struct{ *bytes.Buffer }

func (s separated) Write(text []byte) (int, error) {
	s.WriteString("\n---\n")
	return s.Buffer.Write(text)
}

func deploy(ctx context.Context, bundle *fleetv1.Bundle, options fleetv1.BundleDeploymentOptions) ([]object, error) {
	options.DefaultNamespace = cmp.Or(options.DefaultNamespace, "default") // the agent's
	release, err := helmdeployer.Template(ctx, bundle.Name, manifest.FromBundle(bundle), options, "v1.37.0")
	if err != nil {
		return nil, err
	}
	text := release.Manifest
	for _, crd := range release.Chart.CRDObjects() {
		text += "\n---\n" + string(crd.File.Data)
	}
	return decode([]byte(text))
}

// replaceRemoteCharts lets a fleet.yaml name charts in its own directory.
func replaceRemoteCharts(name string, e fs.DirEntry, err error) error {
	if err != nil || (e.Name() != "fleet.yaml" && e.Name() != "fleet.yml") {
		return err
	}
	var bundle map[string]any
	data, err := os.ReadFile(name)
	if err != nil || yaml.Unmarshal(data, &bundle) != nil { // Rancher Fleet reports the syntax
		return err
	}
	base, _ := bundle["helm"].(map[string]any)
	customizations, _ := bundle["targetCustomizations"].([]any)
	changed := false
	for i, entry := range append(customizations, bundle) { // the base is changed last
		options, _ := entry.(map[string]any)
		helm, _ := options["helm"].(map[string]any)
		field := func(key string) string {
			return strings.TrimPrefix(fmt.Sprint(cmp.Or(helm[key], base[key])), "<nil>")
		}
		if helm != nil && (field("repo") != "" || strings.Contains(field("chart"), "://")) {
			dir := fmt.Sprint("echo-", i)
			err = errors.Join(err, writeEcho(filepath.Join(filepath.Dir(name), dir), cmp.Or(field("chart"), field("repo")), field("version")))
			helm["chart"], helm["repo"], helm["version"], changed = dir, "", "", true
		}
	}
	if err != nil || !changed {
		return err
	}
	data, err = yaml.Marshal(bundle)
	return errors.Join(err, os.WriteFile(name, data, 0o644))
}
