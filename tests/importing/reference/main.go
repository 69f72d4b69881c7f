// Command reference prints what Flux, Argo CD or Rancher Fleet applies at each cluster, with those tools' own packages.
//
//	reference fields                     the fields of the tools' types
//	reference flux DIR SITE=PATH...      each PATH is the directory of a cluster
//	reference argo DIR CLUSTERS PATH...  each PATH is a file or a kustomization with the first Applications
//	reference rancher DIR CLUSTERS       CLUSTERS has the Clusters, ClusterGroups and GitRepos
//
// It needs helm and kustomize, works on a copy of DIR, and takes every repository's URL for DIR. It downloads nothing:
// a chart that prints its values takes the place of each chart from a repository.
//
// The module's path lies below Rancher Fleet's, because all the code that decides is internal there.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
)

type object = *unstructured.Unstructured

// app is one app of a tool at one cluster.
type app struct {
	Site, Name string
	Namespace  string // of the objects that name none
	Objects    []object
	Error      string
}

func (a app) with(objects []object, err error) app {
	if a.Objects = objects; err != nil {
		a.Error = err.Error()
	}
	return a
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) (err error) {
	if len(args) == 1 && args[0] == "fields" {
		return printFields()
	}
	tools := map[string]func(ctx context.Context, root string, args []string) ([]app, error){"flux": flux, "argo": argo, "rancher": rancher}
	if len(args) < 3 || tools[args[0]] == nil {
		return errors.New("usage: reference fields | reference flux|argo|rancher DIR ARGUMENT")
	}
	root, err := os.MkdirTemp("", "reference")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	if err := errors.Join(os.CopyFS(root, os.DirFS(args[1])), os.Chdir(root)); err != nil {
		return err
	}
	apps, err := tools[args[0]](ctx, root, args[2:])
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(apps)
}

func decode(data []byte) (objects []object, err error) {
	for d := yaml.NewYAMLToJSONDecoder(bytes.NewReader(data)); ; {
		var text json.RawMessage
		if err := d.Decode(&text); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, err
		}
		if o := new(unstructured.Unstructured); o.UnmarshalJSON(text) == nil { // other documents are no objects
			objects = append(objects, o)
		}
	}
}

func decodeFile(name string) ([]object, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return decode(data)
}

func typed[T any](o object) (*T, error) {
	value := new(T)
	return value, runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, value)
}

// writeEcho writes the chart that stands in for one from a repository.
func writeEcho(dir, name, version string) error {
	if version == "" {
		version = "*"
	}
	return errors.Join(os.MkdirAll(filepath.Join(dir, "templates"), 0o755),
		os.WriteFile(filepath.Join(dir, "Chart.yaml"), []byte("apiVersion: v2\nname: echo\nversion: 1.0.0\n"), 0o644),
		os.WriteFile(filepath.Join(dir, "values.yaml"), fmt.Appendf(nil, "echoed: %q\n", filepath.Base(name)+" "+version), 0o644),
		os.WriteFile(filepath.Join(dir, "templates", "echo.yaml"), []byte("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: echo-{{ .Release.Name }}\n"+
			"data:\n  namespace: {{ .Release.Namespace }}\n  values: {{ toJson .Values | quote }}\n"), 0o644))
}
