package render_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

// hugeZip is only a directory, whose entries archive/zip holds in memory before anyone can count them.
func hugeZip(entries int) []byte {
	entry := append([]byte("PK\x01\x02"), make([]byte, 42)...)
	data := bytes.Repeat(entry, entries)
	size := uint32(len(data))
	data = append(data, "PK\x05\x06\x00\x00\x00\x00"...)
	data = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(data, uint16(entries)), uint16(entries))
	return append(binary.LittleEndian.AppendUint32(data, size), make([]byte, 6)...)
}

func TestArchivesAreUnpackedInAWorker(t *testing.T) {
	origin := remotetest.New(t, "")
	memory := checktest.MemoryLimit(128 << 20)
	fetcher := archive.New(t.TempDir(), origin.Client(), archive.Limits{Download: 1 << 30})
	fetcher.SetRunner(newWorkers(t, render.Limits{MemoryBytes: memory}).Unpack)
	fetch := func(name string, data []byte) (fs.FS, error) {
		origin.Put(name, data)
		return fetcher.Fetch(t.Context(), origin.URL+name, remotetest.Digest(data))
	}

	_, err := fetch("/huge.zip", hugeZip(int(memory/64)))
	expectText(t, "memory", fmt.Sprint(err, remedy.Of(err)), "unpacking needs too much memory", "--render-memory")

	_, err = fetch("/deep.tgz", remotetest.Package(t, "a", "1.0.0", map[string]string{strings.Repeat("d/", 70) + "f": ""}))
	expectText(t, "a limit", fmt.Sprint(err, remedy.Of(err)), "nested more than 64 deep", "pack only the manifests")

	files, err := fetch("/good.tgz", remotetest.Package(t, "a", "1.0.0", nil))
	checktest.NoError(t, err)
	expectText(t, "good", string(checktest.Must(fs.ReadFile(files, "a/Chart.yaml"))), "name: a")
}

func TestAChartsLimitsRefuseOnlyNewCommits(t *testing.T) {
	dependency := remotetest.Package(t, "db", "1.0.0", map[string]string{"files/big": strings.Repeat("a", 5<<20+1)})
	files := chartRepo("", smallService, "web/chart/charts/db.tgz", string(dependency))
	expectText(t, "new", outcome(t, &render.Renderer{}, files, render.Index{}),
		"web/chart/charts/db.tgz: the chart exceeds a limit: a file has more than 5 MiB", ".helmignore")
	expectText(t, "released", outcome(t, &render.Renderer{Accepted: true}, files, render.Index{}), "!refused", `"db"`)
}
