package git_test

import (
	"bytes"
	"compress/zlib"
	"crypto/sha1" //nolint:gosec // git's
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/checktest"
)

// rawPack writes packs that git would not.
type rawPack struct {
	count   uint32
	objects bytes.Buffer
}

func (p *rawPack) write(kind plumbing.ObjectType, base, content []byte) {
	p.count++
	p.objects.WriteByte(0x80 | byte(kind)<<4 | byte(len(content)&15))
	p.objects.Write(binary.AppendUvarint(nil, uint64(len(content)>>4)))
	p.objects.Write(base)
	w := checktest.Must(zlib.NewWriterLevel(&p.objects, zlib.HuffmanOnly))
	checktest.Must(w.Write(content))
	checktest.Must(0, w.Close())
}

func (p *rawPack) add(kind plumbing.ObjectType, content []byte) plumbing.Hash {
	p.write(kind, nil, content)
	return plumbing.ComputeHash(kind, content)
}

// addDelta adds a blob as a delta that copies nothing from its base.
func (p *rawPack) addDelta(base, content []byte) {
	delta := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(base))), uint64(len(content)))
	for part := range slices.Chunk(content, 127) {
		delta = append(append(delta, byte(len(part))), part...)
	}
	hash := plumbing.ComputeHash(plumbing.BlobObject, base)
	p.write(plumbing.REFDeltaObject, hash[:], delta)
}

func (p *rawPack) bytes() []byte {
	data := append(binary.BigEndian.AppendUint32([]byte("PACK\x00\x00\x00\x02"), p.count), p.objects.Bytes()...)
	sum := sha1.Sum(data) //nolint:gosec // git's
	return append(data, sum[:]...)
}

func TestChainsOfDeltas(t *testing.T) {
	version := func(i int) []byte { return fmt.Appendf(nil, "%01000d", i) }
	chainOf := func(length int) *rawPack {
		p := new(rawPack)
		p.add(plumbing.BlobObject, version(0))
		for i := range length {
			p.addDelta(version(i), version(i+1))
		}
		return p
	}
	cycle := new(rawPack) // the index names the first of two equal objects
	cycle.addDelta(version(0), version(0))
	cycle.add(plumbing.BlobObject, version(0))
	for name, row := range map[string]struct {
		pack *rawPack
		want string
	}{
		"within the limit": {chainOf(16), "<nil>"},
		"too many bytes":   {chainOf(17), "a chain of deltas with more than 16384 bytes"},
		"a cycle":          {cycle, "a chain of more than 4095 deltas"},
	} {
		_, err := git.ReadPack(bytes.NewReader(row.pack.bytes()), t.TempDir(), git.Limits{ObjectBytes: 1024})
		if !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestHugeDirectoriesAreRefused(t *testing.T) {
	for entries, want := range map[int]string{
		100_011: "a commit has more than 100000 files and directories",
		250_000: "has more than 8 MiB",
	} {
		p := new(rawPack)
		blob := p.add(plumbing.BlobObject, nil)
		var tree []byte
		for i := range entries {
			tree = append(fmt.Appendf(tree, "100644 %07d\x00", i), blob[:]...)
		}
		const author = "a <a@example.com> 0 +0000"
		commit := p.add(plumbing.CommitObject,
			fmt.Appendf(nil, "tree %s\nauthor %s\ncommitter %s\n\nm\n", p.add(plumbing.TreeObject, tree), author, author))
		server := checktest.Must(git.New(git.Config{Dir: t.TempDir(), Limits: git.Limits{Objects: 10, ObjectBytes: 16 << 20}}))
		checktest.NoError(t, server.Create("fleet"))
		command := fmt.Sprintf("%s %s refs/heads/main\x00report-status", plumbing.ZeroHash, commit)
		body := append(fmt.Appendf(nil, "%04x%s0000", len(command)+4, command), p.bytes()...)
		r := httptest.NewRequest(http.MethodPost, "/git/fleet/git-receive-pack", bytes.NewReader(body))
		r.Header.Set("Content-Type", "application/x-git-receive-pack-request")
		w := httptest.NewRecorder()
		server.ServeHTTP(w, r)
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%d entries: %s", entries, w.Body)
		}
	}
}
