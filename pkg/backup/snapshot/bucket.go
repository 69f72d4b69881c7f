package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3"
)

// Bucket is a Store under a prefix of an S3 bucket. An object is there whole or not at all, and an interrupted upload
// of a large snapshot resumes.
type Bucket struct {
	URL    *url.URL // https://ENDPOINT/BUCKET/FOLDER
	Region string
	// Keys are asked for at each request: they may be changed while atoll runs.
	Keys   func() (Keys, error)
	Client *http.Client
	// Now decides when an unfinished upload counts as abandoned. Requests are signed with the system's time.
	Now func() time.Time
	// KeysFile, if set, is read at each request instead of calling Keys. It may also have an aws_session_token.
	KeysFile string
	// VirtualHost sends requests to BUCKET.ENDPOINT instead of ENDPOINT/BUCKET.
	VirtualHost bool
}

// Keys are what a bucket knows us by. They are never part of an error.
type Keys struct{ ID, Secret string }

// String hides them.
func (Keys) String() string { return "[redacted]" }

// GoString hides them.
func (Keys) GoString() string { return "[redacted]" }

// ReadKeys reads a file in the form that Amazon's tools have: lines aws_access_key_id = ... and aws_secret_access_key = ..., of which the first
// counts.
func ReadKeys(file string) (k Keys, err error) {
	keys, err := s3.ReadKeys(file)
	return Keys{ID: keys.ID, Secret: keys.Secret}, err
}

// answerWithin bounds the wait for the head of an answer.
const answerWithin = time.Minute

// NewBucket makes the store for https://ENDPOINT/BUCKET/FOLDER; the folder may be missing.
func NewBucket(address, region string, keys func() (Keys, error), transport *http.Transport) (*Bucket, error) {
	u, err := url.Parse(strings.TrimSuffix(address, "/"))
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || len(u.Path) < 2 || u.User != nil || u.RawQuery != "" {
		return nil, remedy.Wrap(errors.New("the address of the bucket is not complete"), "write it as https://ENDPOINT/BUCKET/PREFIX, without keys")
	}
	transport.ResponseHeaderTimeout = answerWithin
	return &Bucket{URL: u, Region: region, Keys: keys, Now: time.Now, Client: &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // its signature is for this endpoint
	}}, nil
}

// Name is how people know it.
func (b *Bucket) Name() string { return b.URL.String() }

// open makes a client for each call, because the exported fields may have been changed since the last one.
func (b *Bucket) open() (*s3.Bucket, error) {
	return s3.New(s3.Config{
		URL: b.URL.String(), Region: b.Region, VirtualHost: b.VirtualHost,
		Keys: b.keys, Transport: throughClient{b.Client}, Setting: "snapshot-s3",
	})
}

func (b *Bucket) keys() (s3.Keys, error) {
	if b.KeysFile != "" {
		return s3.ReadKeys(b.KeysFile)
	}
	keys, err := b.Keys()
	return s3.Keys{ID: keys.ID, Secret: keys.Secret}, err
}

// throughClient keeps all settings of Bucket.Client in force, and not only its transport.
type throughClient struct{ client *http.Client }

func (t throughClient) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := t.client.Do(r)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return nil, wrapped.Err // the calling client names the URL again
	}
	return answer, err
}

// object returns a client and the name of a snapshot's object.
func (b *Bucket) object(name string) (*s3.Bucket, string, error) {
	if _, _, ok := parseName(name); !ok {
		return nil, "", fmt.Errorf("%w: %q", ErrNone, name)
	}
	bucket, err := b.open()
	return bucket, name + Extension, err
}

// objectInfo reports whether an object is a snapshot, and which one.
func objectInfo(object s3.Object) (Info, bool) {
	name, ok := strings.CutSuffix(object.Name, Extension)
	series, at, known := parseName(name)
	return Info{Name: name, Series: series, Created: at, Bytes: object.Size}, ok && known && !strings.Contains(name, "/")
}

func noneIfMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrNone, err)
	}
	return err
}

// List implements Store.
func (b *Bucket) List(ctx context.Context) (infos []Info, err error) {
	bucket, err := b.open()
	if err != nil {
		return nil, err
	}
	objects, err := bucket.ListDirectory(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, object := range objects {
		if info, ok := objectInfo(object); ok {
			infos = append(infos, info)
		}
	}
	sortInfos(infos)
	return infos, nil
}

// abandonAfter is how long the parts of an unfinished upload are kept for it to resume.
const abandonAfter = 7 * 24 * time.Hour

// Put implements Store.
func (b *Bucket) Put(ctx context.Context, name string, from io.Reader) error {
	bucket, object, err := b.object(name)
	if err != nil {
		return err
	}
	file, ok := from.(interface {
		io.ReaderAt
		io.Seeker
	})
	if !ok { // its length must be known
		temp, err := os.CreateTemp("", "snapshot-*")
		if err != nil {
			return fmt.Errorf("keep a snapshot on its way: %w", err)
		}
		defer os.Remove(temp.Name())
		defer temp.Close()
		if _, err := io.Copy(temp, &interruptible{ctx, from}); err != nil {
			return err
		}
		file = temp
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("read snapshot %s: %w", name, err)
	}
	if err := bucket.Put(ctx, object, file, size); err != nil || size <= s3.MaxSingleUpload {
		return err
	}
	// A snapshot that was pruned before its upload ended leaves parts behind. The keys need not allow removing them.
	_ = bucket.AbortUploads(ctx, func(name string, started time.Time) bool {
		_, ours := objectInfo(s3.Object{Name: name})
		return ours && !started.IsZero() && b.Now().Sub(started) > abandonAfter
	})
	return nil
}

// Get implements Store.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	bucket, object, err := b.object(name)
	if err != nil {
		return nil, err
	}
	body, err := bucket.Get(ctx, object)
	return body, noneIfMissing(err)
}

// SignerOf tells who says to have signed a snapshot. It fetches no more than the end of it.
func (b *Bucket) SignerOf(ctx context.Context, name string) (Signer, error) {
	bucket, object, err := b.object(name)
	if err != nil {
		return "", err
	}
	body, err := bucket.GetTail(ctx, object, sealSize)
	if err != nil {
		return "", noneIfMissing(err)
	}
	end, err := io.ReadAll(io.LimitReader(body, sealSize))
	if err := errors.Join(err, body.Close()); err != nil {
		return "", err
	}
	return claimed(end)
}

// Delete implements Store.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	bucket, object, err := b.object(name)
	if err != nil {
		return err
	}
	if err := bucket.Delete(ctx, object); err != nil {
		return fmt.Errorf("delete snapshot %s: %w", name, err)
	}
	return nil
}
