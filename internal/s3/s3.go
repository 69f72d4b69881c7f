// Package s3 reads and writes objects under a prefix of an S3 bucket, with minio-go.
//
// Every upload has a Content-MD5, which Object Lock requires. Put also signs a SHA-256, and resumes large uploads. The
// only credentials are those that the caller supplies: neither the environment nor a metadata service is consulted.
package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/atollhq/atoll/internal/remedy"
)

// Config names a prefix in a bucket and says how to reach it.
type Config struct {
	URL    string // https://ENDPOINT/BUCKET/PREFIX; the prefix is optional
	Region string // empty: us-east-1
	// VirtualHost sends requests to BUCKET.ENDPOINT instead of ENDPOINT/BUCKET. URL has the same form either way.
	VirtualHost bool
	// Discover lets minio-go choose the host name for the provider, and ask the storage for an empty Region.
	Discover bool
	// Keys is called for each request, so that keys can be replaced while atoll runs.
	Keys      func() (Keys, error)
	Transport http.RoundTripper // nil: minio-go's default
	// Setting is the name of the setting that holds URL, for remedies. The region and the keys are taken to be in the
	// settings of that name with "-region" and "-credentials". Empty: remedies name no setting.
	Setting string
}

// Bucket is a prefix in a bucket. The names that its methods take and return are relative to the prefix.
type Bucket struct {
	cfg            Config
	core           *minio.Core
	bucket, prefix string
}

// Object is an entry of a listing.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time
}

// New checks the address. It sends nothing and reads no keys.
func New(cfg Config) (*Bucket, error) {
	// The address is not quoted, because it may have keys in it.
	malformed := remedy.Wrap(errors.New("the address of the bucket is not complete"),
		"write it as https://ENDPOINT/BUCKET/PREFIX, without keys")
	u, err := url.Parse(cfg.URL)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, malformed
	}
	bucket, prefix, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(u.Path, "/"), "/"), "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("%w: %w", malformed, err)
	}
	if prefix != "" {
		prefix += "/"
	}
	options := &minio.Options{
		Creds: credentials.New(keyProvider(cfg.Keys)), Secure: u.Scheme == "https", Transport: cfg.Transport,
		Region: cmp.Or(cfg.Region, "us-east-1"), BucketLookup: minio.BucketLookupPath, MaxRetries: 3,
	}
	if cfg.VirtualHost {
		options.BucketLookup = minio.BucketLookupDNS
	}
	if cfg.Discover {
		options.Region, options.BucketLookup = cfg.Region, minio.BucketLookupAuto
	}
	core, err := minio.NewCore(u.Host, options)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", malformed, err)
	}
	// minio-go would send requests for Amazon S3 to the dual-stack endpoint, which a shop's firewall may not allow.
	core.SetS3EnableDualstack(cfg.Discover || strings.Contains(u.Host, ".dualstack."))
	return &Bucket{cfg: cfg, core: core, bucket: bucket, prefix: prefix}, nil
}

// Get returns a whole object. Errors: fs.ErrNotExist.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, err := b.Open(ctx, name)
	return body, err
}

// Open is Get, and also returns the object's size.
func (b *Bucket) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	body, info, _, err := b.core.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
	return body, info.Size, b.explain(err)
}

// Stat describes an object. Errors: fs.ErrNotExist.
func (b *Bucket) Stat(ctx context.Context, name string) (Object, error) {
	info, err := b.core.StatObject(ctx, b.bucket, b.prefix+name, minio.StatObjectOptions{})
	return Object{name, info.Size, info.LastModified}, b.explain(err)
}

// GetRange returns up to length bytes of an object from off on. A negative length means up to the end.
// Errors: fs.ErrNotExist.
func (b *Bucket) GetRange(ctx context.Context, name string, off, length int64) (io.ReadCloser, error) {
	switch {
	case length == 0:
		return http.NoBody, nil
	case length < 0 && off == 0:
		return b.Get(ctx, name)
	case length < 0:
		return b.getPart(ctx, name, fmt.Sprintf("bytes=%d-", off))
	}
	return b.getPart(ctx, name, fmt.Sprintf("bytes=%d-%d", off, off+length-1))
}

// GetTail returns up to length bytes from the end of an object. Errors: fs.ErrNotExist.
func (b *Bucket) GetTail(ctx context.Context, name string, length int64) (io.ReadCloser, error) {
	return b.getPart(ctx, name, fmt.Sprintf("bytes=-%d", length))
}

func (b *Bucket) getPart(ctx context.Context, name, byteRange string) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	options.Set("Range", byteRange)
	body, _, header, err := b.core.GetObject(ctx, b.bucket, b.prefix+name, options)
	if err != nil {
		return nil, b.explain(err)
	}
	if header.Get("Content-Range") == "" {
		return nil, errors.Join(errors.New("the bucket does not give a part of an object"), body.Close())
	}
	return body, nil
}

// List returns the objects whose names start with prefix, at any depth.
func (b *Bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	return b.list(ctx, prefix, true)
}

// ListDirectory returns the objects whose names start with prefix and have no slash after it, and the directories at
// that level, whose names end in a slash.
func (b *Bucket) ListDirectory(ctx context.Context, prefix string) ([]Object, error) {
	return b.list(ctx, prefix, false)
}

func (b *Bucket) list(ctx context.Context, prefix string, recursive bool) (objects []Object, _ error) {
	if err := b.Walk(ctx, prefix, recursive, func(o Object) bool { objects = append(objects, o); return true }); err != nil {
		return nil, err
	}
	return objects, nil
}

// Walk streams the entries of List, or of ListDirectory, until visit returns false.
func (b *Bucket) Walk(ctx context.Context, prefix string, recursive bool, visit func(Object) bool) error {
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: recursive}
	for info := range b.core.ListObjectsIter(ctx, b.bucket, options) {
		if info.Err != nil {
			return b.explain(info.Err)
		}
		// Some storage lists empty directories as objects.
		if strings.HasSuffix(info.Key, "/") && (options.Recursive || info.Key == options.Prefix) {
			continue
		}
		if !visit(Object{strings.TrimPrefix(info.Key, b.prefix), info.Size, info.LastModified}) {
			break
		}
	}
	return ctx.Err() // a cancelled listing just ends, and must not pass for a complete one
}

// Delete removes an object. A missing object is no error. Errors: ErrLocked.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	err := b.explain(b.core.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
