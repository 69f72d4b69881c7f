package controller

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/record"
)

func TestCredentialsAreThoseOfOneSite(t *testing.T) {
	derive := func(secret, node string) control.Credentials {
		file := filepath.Join(t.TempDir(), "key")
		err := os.WriteFile(file, []byte("-----BEGIN KEY-----\n"+secret+"\n-----END KEY-----\n"), 0o600)
		credentials, failed := deriveCredentials(file, node)
		if err := errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		return credentials
	}
	n1, n2, stranger := derive("c2hvcA==", "n1"), derive("c2hvcA==", "n2"), derive("YmFuaw==", "n2")
	if !reflect.DeepEqual(n1, derive("c2hvcA==", "n1")) || bytes.Equal(n1.Key, n2.Key) {
		t.Error("a node's credentials must be its own, and the same after a restart")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(n1.CA)
	for _, now := range []time.Time{time.Unix(1, 0), time.Now().AddDate(100, 0, 0)} {
		for i, c := range []control.Credentials{n2, stranger} {
			pair, err := tls.X509KeyPair(c.Certificate, c.Key)
			if err == nil {
				_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now})
			}
			if (err == nil) != (i == 0) {
				t.Errorf("certificate %d in %d: %v", i, now.Year(), err)
			}
		}
	}
}

func TestSuperseded(t *testing.T) {
	others := []string{"n2", "n3", "n4"}
	for _, row := range []struct {
		name   string
		record record.Record
		marks  record.Marks
		want   bool
	}{
		{"moved away", record.Record{Nodes: others, Current: others, Epoch: 9, Stamp: 9}, record.Marks{Promised: 7, Stamp: 7}, true},
		{"placed", record.Record{Nodes: append([]string{"n1"}, others...), Current: others, Epoch: 9, Stamp: 9}, record.Marks{}, false},
		{"the others are too few", record.Record{Nodes: others, Current: others[:2], Epoch: 9, Stamp: 9}, record.Marks{}, false},
		{"the record is older than the copy", record.Record{Nodes: others, Current: others, Epoch: 5, Stamp: 5}, record.Marks{Promised: 7}, false},
		{"restored", record.Record{Nodes: others, Current: others, Epoch: 9, Stamp: 9}.Restored(), record.Marks{}, false},
	} {
		if got := superseded(row.record, "n1", row.marks); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}

// blocks is a volume in which every byte of block i is blocks[i].
type blocks []byte

func (b blocks) Size() int64 { return int64(len(b)) * record.BlockSize }

func (b blocks) Checksums(first int64, out []uint64) error {
	for i := range out {
		out[i] = uint64(b[first+int64(i)])
	}
	return nil
}

func (b blocks) ReadAt(p []byte, offset int64) (int, error) {
	for i := range p {
		if p[i] = b[(offset+int64(i))/record.BlockSize]; p[i] == 0 {
			return i, errors.New("a hole was read")
		}
	}
	return len(p), nil
}

func (b blocks) WriteAt(p []byte, offset int64) (int, error) {
	for i := 0; i < len(p); i += record.BlockSize {
		b[(offset+int64(i))/record.BlockSize] += p[i]
	}
	return len(p), nil
}

func TestCopyBlocksCopiesEachBlockOnceAndNoHole(t *testing.T) {
	from := make(blocks, 40000)
	for _, run := range [][2]int{{0, 1}, {2, 258}, {300, 1000}, {16380, 16390}, {39999, 40000}} {
		for i := run[0]; i < run[1]; i++ {
			from[i] = byte(i%100 + 1)
		}
	}
	to := make(blocks, len(from))
	if err := copyBlocks(t.Context(), from, to); err != nil || !slices.Equal(from, to) {
		t.Errorf("the copy differs (%v)", err)
	}
}
