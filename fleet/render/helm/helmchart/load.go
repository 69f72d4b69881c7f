// Package helmchart renders a Helm chart with Helm's own packages, at the hub and at a site.
//
// Preview is the hub's rendering: a pure function of the chart, without a cluster, with placeholders for generated values.
// Install is a site's rendering: lookup sees the site's cluster, and generated values are made once and then recognised
// in later releases by the fields that they affect (see Record).
package helmchart

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"helm.sh/helm/v4/pkg/chart/loader/archive"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/ignore"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// Values are a chart's values as Helm parses them.
type Values = map[string]any

// ReadDir reads the chart in a directory as Helm does: without what .helmignore excludes. skip names further files,
// from the chart's directory.
func ReadDir(files fs.FS, dir string, skip ...string) ([]wire.ChartFile, error) {
	root, err := fs.Sub(files, dir)
	if err != nil {
		return nil, err
	}
	rules := ignore.Empty()
	if text, err := readFile(root, ignore.HelmIgnore); err == nil {
		if rules, err = ignore.Parse(bytes.NewReader(textfile.Decode(text))); err != nil {
			return nil, fmt.Errorf("%s: %w", ignore.HelmIgnore, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	rules.AddDefaults()
	var all []wire.ChartFile
	err = fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		// A working copy has .git and a commit does not; both must give the same chart.
		if rules.Ignore(name, info) || e.Name() == ".git" || slices.Contains(skip, name) {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if e.IsDir() {
			return nil
		}
		data, err := readFile(root, name)
		all = append(all, File(name, bytes.TrimPrefix(data, []byte("\ufeff")))) // as Helm does, for data too
		return err
	})
	return all, err
}

func readFile(files fs.FS, name string) ([]byte, error) {
	info, err := fs.Stat(files, name)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", name)
	case info.Size() > chartpackage.MaxFileBytes:
		return nil, fmt.Errorf("%s has more than %d bytes, which is the limit for a file of a chart", name, chartpackage.MaxFileBytes)
	}
	return fs.ReadFile(files, name)
}

// File returns a file of a chart as a bundle carries it.
func File(name string, data []byte) wire.ChartFile {
	if utf8.Valid(data) {
		return wire.ChartFile{Name: name, Text: string(data)}
	}
	return wire.ChartFile{Name: name, Data: data}
}

// load makes a chart of files. Rendering changes a chart, so each rendering loads its own.
func load(files []wire.ChartFile) (*chart.Chart, error) {
	buffered := make([]*archive.BufferedFile, len(files))
	for i, f := range files {
		buffered[i] = &archive.BufferedFile{Name: f.Name, Data: append([]byte(f.Text), f.Data...)}
	}
	return loader.LoadFiles(buffered)
}

// missingDependency names a dependency that is not in charts/, or nothing.
func missingDependency(c *chart.Chart) string {
	for _, d := range c.Metadata.Dependencies {
		if !slices.ContainsFunc(c.Dependencies(), func(have *chart.Chart) bool { return have.Name() == d.Name }) {
			return d.Name
		}
	}
	return ""
}

// ParseValues reads a values file as `helm -f` does, and returns it as JSON, which loses nothing of Helm's reading.
func ParseValues(text []byte) (json.RawMessage, error) {
	values, err := loader.LoadValues(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	return json.Marshal(values)
}

func mergeValues(layers []json.RawMessage) (Values, error) {
	merged := Values{}
	for _, layer := range layers {
		var values Values
		if err := json.Unmarshal(layer, &values); err != nil {
			return nil, errors.New("the values are not a JSON object") // the cause would quote them
		}
		merged = loader.MergeMaps(merged, values)
	}
	return merged, nil
}

// eachChart visits a chart and all of its dependencies.
func eachChart(c *chart.Chart, visit func(*chart.Chart)) {
	visit(c)
	for _, d := range c.Dependencies() {
		eachChart(d, visit)
	}
}

// source is the text of a chart's templates and values, to see which of its inputs can matter at all.
func source(c *chart.Chart, layers []json.RawMessage) string {
	var text strings.Builder
	eachChart(c, func(one *chart.Chart) {
		for _, f := range one.Templates {
			text.Write(f.Data)
		}
		for _, f := range one.Raw {
			if path.Base(f.Name) == "values.yaml" {
				text.Write(f.Data)
			}
		}
	})
	for _, layer := range layers {
		text.Write(layer)
	}
	return text.String()
}
