// Package chartfiles changes the files of a chart, including those inside its packaged dependencies.
package chartfiles

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
)

// maxDepth bounds packages inside packages. Deeper ones reach Helm as they are.
const maxDepth = 8

var parsed = regexp.MustCompile(
	`^(charts/[^/]+/)*((Chart|requirements)\.(yaml|lock)|values\.(yaml|schema\.json)|templates/.*|crds/.*\.(?i:ya?ml|json))$`)

// IsParsed reports whether Helm parses a file as text. Templates can read the other files as data.
func IsParsed(name string) bool { return parsed.MatchString(name) }

// Rewrite returns a chart with what change makes of each file. A file in a package is named as in
// charts/db-1.0.0.tgz/values.yaml. A package in which nothing changes keeps its bytes.
func Rewrite(files []wire.ChartFile, change func(name string, data []byte) []byte) ([]wire.ChartFile, error) {
	r := rewriter{change: change, bytesLeft: chartpackage.MaxBytes}
	files, _ = r.chart(files, "", 0)
	return files, r.err
}

type rewriter struct {
	change    func(name string, data []byte) []byte
	bytesLeft int64 // to unpack
	err       error
}

func (r *rewriter) chart(files []wire.ChartFile, prefix string, depth int) (_ []wire.ChartFile, changed bool) {
	files = slices.Clone(files)
	for i, f := range files {
		before := append([]byte(f.Text), f.Data...)
		after := r.change(prefix+f.Name, before)
		if chartpackage.IsDependency(f.Name) && depth < maxDepth && r.bytesLeft > 0 {
			after = r.dependency(prefix+f.Name, after, depth+1)
		}
		if !bytes.Equal(before, after) {
			files[i], changed = helmchart.File(f.Name, after), true
		}
	}
	return files, changed
}

func (r *rewriter) dependency(name string, data []byte, depth int) []byte {
	content, err := chartpackage.Open(data)
	if err != nil { // Helm's loader reports a damaged package, so the other packages no longer matter
		r.bytesLeft = 0
		return data
	}
	var files []wire.ChartFile
	for _, f := range content {
		files = append(files, wire.ChartFile{Name: f.Name, Data: f.Data})
		r.bytesLeft -= int64(len(f.Data))
	}
	files, changed := r.chart(files, name+"/", depth)
	if changed {
		data, err = Pack(files)
		r.err = errors.Join(r.err, err)
	}
	return data
}

// Pack packages the files of a chart. Equal files give equal bytes.
func Pack(files []wire.ChartFile) ([]byte, error) {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	writer := tar.NewWriter(compressed)
	for _, f := range files {
		data := append([]byte(f.Text), f.Data...)
		err := writer.WriteHeader(&tar.Header{Name: "chart/" + f.Name, Mode: 0o644, Size: int64(len(data))})
		if err == nil {
			_, err = writer.Write(data)
		}
		if err != nil {
			return nil, fmt.Errorf("package %s: %w", f.Name, err)
		}
	}
	err := errors.Join(writer.Close(), compressed.Close())
	return out.Bytes(), err
}
