// Package bucket is the image store's backend for an S3 bucket, which several replicas of a hub can share.
//
// The storage must show a written object at once, in reads and listings, as Amazon S3 does.
package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/atollhq/atoll/fleet/hub/internal/imagestore"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Config names a directory in a bucket.
type Config struct {
	URL    string // https://ENDPOINT/BUCKET/PREFIX; the prefix is optional
	Region string // empty: the storage is asked
	// CredentialsFile is in the format of ~/.aws/credentials, and is read again for each request. Empty: the variables
	// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
	CredentialsFile string
}

// Bucket implements imagestore.Backend.
type Bucket struct {
	core         *minio.Core
	name, prefix string
}

// New checks the settings and that there are credentials. It sends nothing.
func New(cfg Config) (*Bucket, error) {
	malformed := remedy.Wrap(errors.New("the address of the image bucket is malformed"), "write it as https://ENDPOINT/BUCKET/PREFIX, without keys")
	u, err := url.Parse(cfg.URL)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, malformed
	}
	name, prefix, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	if s3utils.CheckValidBucketName(name) != nil || prefix != "" && !fs.ValidPath(prefix) {
		return nil, malformed
	}
	if prefix != "" {
		prefix += "/"
	}
	keys := credentials.NewEnvAWS()
	if cfg.CredentialsFile != "" {
		keys = credentials.NewFileAWSCredentials(cfg.CredentialsFile, "default")
	}
	// The parser's error is left out, because it quotes the line that it cannot read.
	if value, err := keys.GetWithContext(nil); err != nil || value.AccessKeyID == "" || value.SecretAccessKey == "" {
		return nil, remedy.Wrap(errors.New("there are no readable credentials for the image bucket"),
			"give --image-bucket-credentials a file with aws_access_key_id and aws_secret_access_key under [default], or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	core, err := minio.NewCore(u.Host, &minio.Options{Creds: keys, Secure: u.Scheme == "https", Region: cfg.Region, MaxRetries: 4})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", malformed, err)
	}
	return &Bucket{core, name, prefix}, nil
}

func explain(err error) error {
	switch {
	case err == nil:
		return nil
	case minio.ToErrorResponse(err).Code == minio.NoSuchKey:
		return fs.ErrNotExist
	}
	// Not wrapped: a missing credentials file must not look like a missing object.
	return remedy.Wrap(fmt.Errorf("the hub's image bucket: %s", err.Error()),
		"check that the bucket of --image-bucket exists and is reachable, and that its credentials may list, read, write and delete")
}

// Put implements imagestore.Backend. The client reads the parts of a large object from the file, and buffers none.
func (b *Bucket) Put(ctx context.Context, key string, file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	_, err = b.core.Client.PutObject(ctx, b.name, b.prefix+key, io.NewSectionReader(file, 0, info.Size()), info.Size(), minio.PutObjectOptions{})
	return explain(err)
}

// Stat implements imagestore.Backend.
func (b *Bucket) Stat(ctx context.Context, key string) (imagestore.Object, error) {
	info, err := b.core.StatObject(ctx, b.name, b.prefix+key, minio.StatObjectOptions{})
	return imagestore.Object{Key: key, Size: info.Size, Modified: info.LastModified}, explain(err)
}

// Walk implements imagestore.Backend.
func (b *Bucket) Walk(ctx context.Context, dir string, visit func(imagestore.Object) error) error {
	for info := range b.core.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir, Recursive: true}) {
		if info.Err != nil {
			return explain(info.Err)
		}
		if strings.HasSuffix(info.Key, "/") { // some storage lists empty directories
			continue
		}
		if err := visit(imagestore.Object{Key: strings.TrimPrefix(info.Key, b.prefix), Size: info.Size, Modified: info.LastModified}); err != nil {
			return err
		}
	}
	return ctx.Err() // a cancelled listing just ends, and must not pass for a complete one
}

// Remove implements imagestore.Backend.
func (b *Bucket) Remove(ctx context.Context, key string) error {
	if err := explain(b.core.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Open implements imagestore.Backend.
func (b *Bucket) Open(ctx context.Context, key string) (imagestore.Blob, error) {
	body, info, _, err := b.core.GetObject(ctx, b.name, b.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		return nil, explain(err)
	}
	s := &stream{body: body, from: func(offset int64) (io.ReadCloser, error) {
		var options minio.GetObjectOptions
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		body, _, _, err := b.core.GetObject(ctx, b.name, b.prefix+key, options)
		return body, explain(err)
	}}
	return blob{io.NewSectionReader(s, 0, info.Size), s}, nil
}

type blob struct {
	*io.SectionReader
	io.Closer
}

// stream reads an object with one request as long as the reads follow each other.
type stream struct {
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
				return n, err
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
	return n, explain(err)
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
