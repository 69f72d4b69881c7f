package imagefetch

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// rangeBytes is the size of one request. The round trip between two requests costs 3 % of the time on a distant site.
const rangeBytes = 8 << 20

var errMismatch = errors.New("the download does not match its digest")

// download is one blob or delta on its way into a file.
type download struct {
	path     string // at the hub
	file     string // exists only when complete and verified
	digest   wire.Digest
	size     int64
	progress func(done, total int64)
}

// stored returns how many bytes earlier calls have left on disk.
func (d download) stored() int64 {
	for _, suffix := range []string{"", partialSuffix, pausedSuffix} {
		if info, err := os.Stat(d.file + suffix); err == nil {
			return info.Size()
		}
	}
	return 0
}

func (d download) begun() bool { return d.stored() > 0 }

func (c *Client) download(ctx context.Context, d download) error {
	if info, err := os.Stat(d.file); err == nil && info.Size() == d.size {
		d.progress(d.size, d.size)
		return nil
	}
	p, err := openPartial(d.file, d.size)
	if err != nil {
		return err
	}
	p.wrote = func() { d.progress(p.size, d.size) }
	p.wrote()
	for p.size < d.size {
		if err := c.downloadRange(ctx, d, p); err != nil {
			return errors.Join(err, p.pause())
		}
	}
	// Hashing at the end checks what is on the disk, and an attempt on a bad uplink does not read gigabytes first.
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(p.file, 0, d.size)); err != nil {
		return errors.Join(err, p.discard())
	}
	if hex.EncodeToString(hash.Sum(nil)) != d.digest.Hex() {
		return errors.Join(errMismatch, p.discard())
	}
	return p.finish(d.file)
}

func (c *Client) downloadRange(ctx context.Context, d download, p *partial) error {
	length := min(rangeBytes, d.size-p.size)
	span := fmt.Sprintf("%d-%d", p.size, p.size+length-1)
	return c.get(ctx, d.path, "bytes="+span, func(answer *http.Response, body io.Reader) error {
		if got := answer.Header.Get("Content-Range"); !strings.HasPrefix(got, "bytes "+span+"/") {
			return fmt.Errorf("asked the hub for bytes %s and got %.80q", span, got)
		}
		_, err := io.CopyN(p, body, length)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return errors.New("the connection to the hub was interrupted")
		}
		return err
	})
}
