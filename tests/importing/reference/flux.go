package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	helmv2 "github.com/fluxcd/helm-controller/api/v2"
	kustomizev1 "github.com/fluxcd/kustomize-controller/api/v1"
	"github.com/fluxcd/pkg/chartutil"
	"github.com/fluxcd/pkg/kustomize"
	ssautil "github.com/fluxcd/pkg/ssa/utils"
	"github.com/go-logr/logr"
	"helm.sh/helm/v4/pkg/chart/common"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// fluxCluster holds what the controllers have applied so far.
type fluxCluster struct {
	root    string
	client  client.Client
	sources map[string]object // by kind, namespace and name
}

func flux(ctx context.Context, root string, clusters []string) (apps []app, err error) {
	for _, word := range clusters {
		site, dir, _ := strings.Cut(word, "=")
		queue, err := decode([]byte("{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: flux-system, namespace: flux-system}, spec: {path: " + dir + "}}"))
		if err != nil {
			return nil, err
		}
		c := &fluxCluster{root, fake.NewClientBuilder().Build(), map[string]object{}}
		apps = append(apps, c.reconcile(ctx, site, queue)...)
	}
	return apps, nil
}

// reconcile retries what has failed for as long as anything else succeeds, as the controllers do.
func (c *fluxCluster) reconcile(ctx context.Context, site string, queue []object) (apps []app) {
	seen := map[string]bool{"flux-system/flux-system": true}
	var releases []object
	for failures := 0; len(queue) > 0; {
		o := queue[0]
		objects, err := c.build(ctx, o)
		if queue = queue[1:]; err != nil && failures <= len(queue) {
			queue, failures = append(queue, o), failures+1
			continue
		}
		failures = 0
		objects = slices.DeleteFunc(objects, func(o object) bool {
			switch group, name := o.GroupVersionKind().Group, o.GetNamespace()+"/"+o.GetName(); {
			case group == kustomizev1.GroupVersion.Group && !seen[name]:
				queue, seen[name] = append(queue, o), true
			case group == helmv2.GroupVersion.Group:
				releases = append(releases, o)
			case strings.HasSuffix(group, ".fluxcd.io"):
				c.sources[o.GetKind()+"/"+name] = o
			default:
				err = errors.Join(err, c.store(ctx, o))
				return false
			}
			return true
		})
		apps = append(apps, app{Site: site, Name: o.GetName()}.with(objects, err))
	}
	for _, o := range releases {
		target, _, _ := unstructured.NestedString(o.Object, "spec", "targetNamespace")
		apps = append(apps, app{Site: site, Name: o.GetName(), Namespace: cmp.Or(target, o.GetNamespace())}.with(c.release(ctx, o)))
	}
	return apps
}

// store keeps ConfigMaps, and the keys of Secrets, whose values may be encrypted.
func (c *fluxCluster) store(ctx context.Context, o object) error {
	if o.GetKind() != "ConfigMap" && o.GetKind() != "Secret" {
		return nil
	}
	kept := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": o.GetKind()}}
	kept.SetName(o.GetName())
	kept.SetNamespace(o.GetNamespace())
	data := map[string]any{}
	for _, field := range []string{"data", "stringData"} {
		entries, _ := o.Object[field].(map[string]any)
		for key, value := range entries {
			if data[key] = fmt.Sprint(value); o.GetKind() == "Secret" {
				data[key] = base64.StdEncoding.EncodeToString([]byte("${" + key + "}"))
			}
		}
	}
	kept.Object["data"] = data
	if err := c.client.Create(ctx, kept); !apierrors.IsAlreadyExists(err) {
		return err
	}
	return nil
}

func (c *fluxCluster) build(ctx context.Context, o object) (objects []object, err error) {
	k, err := typed[kustomizev1.Kustomization](o)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(c.root, k.Spec.Path)
	action, err := kustomize.NewGeneratorWithIgnore(c.root, "", *o).WriteFile(dir, kustomize.WithSaveOriginalKustomization())
	if err != nil {
		return nil, err
	}
	built, err := kustomize.SecureBuild(c.root, dir, false)
	if err := errors.Join(err, kustomize.CleanDirectory(dir, action)); err != nil {
		return nil, err
	}
	for _, resource := range built.Resources() {
		always := kustomize.SubstituteWithAlways(k.GetSubstituteStrategy() == kustomizev1.SubstituteStrategyAlways)
		if _, err := kustomize.SubstituteVariables(ctx, c.client, *o, resource, always); err != nil {
			return nil, err
		}
	}
	text, err := built.AsYaml()
	if err != nil {
		return nil, err
	}
	if objects, err = decode(text); k.Spec.CommonMetadata != nil {
		ssautil.SetCommonMetadata(objects, k.Spec.CommonMetadata.Labels, k.Spec.CommonMetadata.Annotations)
	}
	return objects, err
}

func (c *fluxCluster) release(ctx context.Context, o object) ([]object, error) {
	r, err := typed[helmv2.HelmRelease](o)
	if err != nil {
		return nil, err
	}
	values, err := chartutil.ChartValuesFromReferences(ctx, logr.Discard(), c.client, r.Namespace, r.GetValues(), r.Spec.ValuesFrom...)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(c.root, "chart")
	if err != nil {
		return nil, err
	}
	text, err := values.YAML()
	if err := errors.Join(err, c.writeChart(dir, r)); err != nil {
		return nil, err
	}
	helm := exec.CommandContext(ctx, "helm", "template", r.GetReleaseName(), dir, "--include-crds", "--skip-tests", "--namespace", r.GetReleaseNamespace(), "--values", "-")
	helm.Stdin, helm.Stderr = strings.NewReader(text), os.Stderr
	out, err := helm.Output()
	if err != nil {
		return nil, err
	}
	objects, err := decode(out)
	if r.Spec.CommonMetadata != nil {
		ssautil.SetCommonMetadata(objects, r.Spec.CommonMetadata.Labels, r.Spec.CommonMetadata.Annotations)
	}
	return objects, err
}

// writeChart follows source-controller, whose packages are internal: valuesFiles replace the chart's values.yaml.
func (c *fluxCluster) writeChart(dir string, r *helmv2.HelmRelease) error {
	if ref := r.Spec.ChartRef; ref != nil {
		source := c.sources[ref.Kind+"/"+cmp.Or(ref.Namespace, r.Namespace)+"/"+ref.Name]
		if source == nil {
			return fmt.Errorf("there is no %s %s", ref.Kind, ref.Name)
		}
		field := func(path ...string) string {
			text, _, _ := unstructured.NestedString(source.Object, append([]string{"spec"}, path...)...)
			return text
		}
		return writeEcho(dir, cmp.Or(field("url"), field("chart")), cmp.Or(field("ref", "semver"), field("ref", "tag"), field("version")))
	}
	if r.Spec.Chart == nil {
		return errors.New("the HelmRelease has no chart")
	}
	spec := r.Spec.Chart.Spec
	if r.Spec.Chart.Kind == "OCIRepository" {
		if spec.Reference == nil {
			return writeEcho(dir, spec.URL, "")
		}
		return writeEcho(dir, spec.URL, cmp.Or(spec.Reference.SemVer, spec.Reference.Tag))
	}
	if spec.SourceRef.Kind == "HelmRepository" {
		return writeEcho(dir, spec.Chart, spec.Version)
	}
	isDefault := len(spec.ValuesFiles) == 1 && filepath.Clean(spec.ValuesFiles[0]) == "values.yaml" // BuildOptions.GetValuesFiles
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(c.root, spec.Chart))); err != nil || len(spec.ValuesFiles) == 0 || isDefault {
		return err
	}
	merged := common.Values{}
	for _, name := range spec.ValuesFiles {
		values, err := common.ReadValuesFile(filepath.Join(c.root, name))
		if err != nil && !spec.IgnoreMissingValuesFiles {
			return err
		}
		merged = chartutil.MergeMaps(merged, values)
	}
	text, err := merged.YAML()
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "values.yaml"), []byte(text), 0o644))
}
