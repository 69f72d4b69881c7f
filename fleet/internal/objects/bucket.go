package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3"
)

// Bucket is the Store that the replicas of a hub share. The storage must show a written object at once, in reads and
// listings, as Amazon S3 does.
type Bucket struct {
	s3 *s3.Bucket
	Purpose
}

// Purpose names a bucket in errors. The region and the keys are taken to be in Flag-region and Flag-credentials.
type Purpose struct{ Title, Flag string }

// NewBucket checks the values of --image-bucket, its region and its credentials. It sends nothing.
func NewBucket(address, region, credentialsFile string) (Bucket, error) {
	return Purpose{"the hub's image bucket", "--image-bucket"}.OpenBucket(address, region, credentialsFile)
}

// OpenBucket is NewBucket for any purpose.
func (p Purpose) OpenBucket(address, region, credentialsFile string) (Bucket, error) {
	u, err := url.Parse(address)
	if err != nil || !fs.ValidPath(strings.Trim(u.Path, "/")) {
		return Bucket{}, remedy.Wrap(fmt.Errorf("the address of %s is malformed", p.Title),
			"write it as https://ENDPOINT/BUCKET/PREFIX, without keys")
	}
	u.Path = "/" + strings.Trim(u.Path, "/")
	keys := p.awsKeys(credentialsFile)
	bucket, err := s3.New(s3.Config{URL: u.String(), Region: region, Discover: true, Keys: keys, Setting: p.Flag})
	if err == nil {
		_, err = keys()
	}
	return Bucket{bucket, p}, p.explain(err)
}

// awsKeys reads a file's default profile, or else the environment. s3.ReadKeys would take the file's first profile.
func (p Purpose) awsKeys(file string) func() (s3.Keys, error) {
	source := credentials.NewEnvAWS()
	if file != "" {
		source = credentials.NewFileAWSCredentials(file, "default")
	}
	return func() (s3.Keys, error) {
		// The parser's error is left out, because it quotes the line that it cannot read.
		value, err := source.GetWithContext(nil)
		if err != nil || value.AccessKeyID == "" || value.SecretAccessKey == "" {
			return s3.Keys{}, remedy.Wrap(errors.New("there are no readable credentials"),
				"give %s-credentials a file with aws_access_key_id and aws_secret_access_key under [default], or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", p.Flag)
		}
		return s3.Keys{ID: value.AccessKeyID, Secret: value.SecretAccessKey, SessionToken: value.SessionToken}, nil
	}
}

// explain names the bucket, because its errors also reach sites and registry clients.
func (p Purpose) explain(err error) error {
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if errors.Is(err, ErrLocked) {
		return fmt.Errorf("%s: %w", p.Title, err)
	}
	// Not wrapped: a broken response of the storage must not look like the end of an object.
	return remedy.Wrap(fmt.Errorf("%s: %s", p.Title, err.Error()),
		"%s", cmp.Or(remedy.Of(err), "check the storage that "+p.Flag+" names"))
}

// Put implements Store.
func (b Bucket) Put(ctx context.Context, key string, file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	return b.explain(b.s3.PutAnew(ctx, key, file, info.Size()))
}

// Stat implements Store.
func (b Bucket) Stat(ctx context.Context, key string) (Info, error) {
	o, err := b.s3.Stat(ctx, key)
	return Info{key, o.Size, o.Modified}, b.explain(err)
}

// Walk implements Store.
func (b Bucket) Walk(ctx context.Context, dir string, visit func(Info) error) (visitErr error) {
	err := b.s3.Walk(ctx, dir, true, func(o s3.Object) bool {
		visitErr = visit(Info{o.Name, o.Size, o.Modified})
		return visitErr == nil
	})
	return cmp.Or(visitErr, ctx.Err(), b.explain(err))
}

// Remove implements Store.
func (b Bucket) Remove(ctx context.Context, key string) error {
	return b.explain(b.s3.Delete(ctx, key))
}

// Open implements Store.
func (b Bucket) Open(ctx context.Context, key string) (Blob, error) {
	body, size, err := b.s3.Open(ctx, key)
	if err != nil {
		return nil, b.explain(err)
	}
	s := &stream{Purpose: b.Purpose, body: body, from: func(offset int64) (io.ReadCloser, error) { return b.s3.GetRange(ctx, key, offset, -1) }}
	return blob{io.NewSectionReader(s, 0, size), s}, nil
}

type blob struct {
	*io.SectionReader
	io.Closer
}

// stream reads an object with one request as long as the reads follow each other.
type stream struct {
	Purpose
	from func(offset int64) (io.ReadCloser, error)

	mu     sync.Mutex
	body   io.ReadCloser // nil after a failure
	offset int64
}

// ReadAt asks again after a broken response: storage closes the connection of a reader as slow as a site's uplink.
func (s *stream) ReadAt(p []byte, offset int64) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range 3 {
		if s.body == nil || s.offset != offset+int64(n) {
			s.drop()
			s.offset = offset + int64(n)
			if s.body, err = s.from(s.offset); err != nil {
				return n, s.explain(err)
			}
		}
		var more int
		more, err = io.ReadFull(s.body, p[n:])
		n, s.offset = n+more, s.offset+int64(more)
		if err == nil {
			return n, nil
		}
		s.drop()
	}
	return n, s.explain(err)
}

func (s *stream) drop() {
	if s.body != nil {
		_ = s.body.Close() // only read
		s.body = nil
	}
}

func (s *stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop()
	return nil
}
