package chartpackage_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

type entry struct {
	name    string
	data    []byte
	comment string // in a PAX header
}

// packed compresses an entry once and repeats the result: gzip reads such members as one stream.
func packed(count int, e entry) []byte {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	w := tar.NewWriter(compressed)
	header := &tar.Header{Name: "c/" + e.name, Size: int64(len(e.data))}
	if e.comment != "" {
		header.PAXRecords = map[string]string{"comment": e.comment}
	}
	checktest.Must(0, w.WriteHeader(header))
	checktest.Must(w.Write(e.data))
	checktest.Must(0, errors.Join(w.Flush(), compressed.Close()))
	return bytes.Repeat(out.Bytes(), count)
}

func nested(depth int) []byte {
	data := packed(1, entry{name: "Chart.yaml"})
	for range depth - 1 {
		data = packed(1, entry{name: "charts/d.tgz", data: data})
	}
	return data
}

func TestOpen(t *testing.T) {
	largest := make([]byte, chartpackage.MaxFileBytes)
	for name, row := range map[string]struct {
		data []byte
		want string
	}{
		"the most entries": {packed(50_000, entry{name: "a"}), ""},
		"the largest file": {packed(1, entry{name: "a", data: largest}), ""},
		"entries":          {packed(50_001, entry{name: "a"}), "more than 50000 files"},
		"a file":           {packed(1, entry{name: "a", data: append(largest, 0)}), "a file has more than 5 MiB"},
		"all files":        {packed(21, entry{name: "a", data: largest}), "more than 100 MiB"},
		"a path":           {packed(1, entry{name: strings.Repeat("a", 1024)}), "a path has more than 1024 bytes"},
		"headers":          {packed(400, entry{name: "a", comment: strings.Repeat("a", 1e6)}), "headers are too large"},
	} {
		files, err := chartpackage.Open(row.data)
		if row.want == "" {
			if err != nil || len(files) == 0 {
				t.Errorf("%s: %d files, %v", name, len(files), err)
			}
		} else if !errors.Is(err, chartpackage.ErrLimit) || !strings.Contains(err.Error(), row.want) || remedy.Of(err) == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheckCountsDependenciesTogether(t *testing.T) {
	half := packed(25_000, entry{name: "a"})
	for name, row := range map[string]struct {
		files []wire.ChartFile
		want  string
	}{
		"entries": {
			[]wire.ChartFile{{Name: "charts/a.tgz", Data: half}, {Name: "charts/b.tgz", Data: half}},
			"charts/b.tgz: the chart exceeds a limit: it has more than 50000 files",
		},
		"data that Helm leaves packed": {
			[]wire.ChartFile{{Name: "files/a.tgz", Data: slices.Concat(half, half, half)}}, ": <nil>",
		},
		"the deepest packages": {[]wire.ChartFile{{Name: "charts/a.tgz", Data: nested(30)}}, ": <nil>"},
		"packages":             {[]wire.ChartFile{{Name: "charts/a.tgz", Data: nested(31)}}, "nested more than 30 deep"},
		"packages in directories": {
			[]wire.ChartFile{{Name: strings.Repeat("charts/a/", 15) + "charts/a.tgz", Data: nested(16)}}, "nested more than 30",
		},
	} {
		file, err := chartpackage.Check(row.files)
		if got := fmt.Sprintf("%s: %v", file, err); !strings.Contains(got, row.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func FuzzCheck(f *testing.F) {
	f.Add(nested(3))
	f.Add([]byte("no package"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := chartpackage.Check([]wire.ChartFile{{Name: "charts/a.tgz", Data: data}})
		if err != nil && !errors.Is(err, chartpackage.ErrLimit) {
			t.Errorf("not a limit: %v", err)
		}
	})
}
