package s3

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// partSize is the smallest part that S3 allows, so that a broken uplink wastes as little as possible.
	partSize = 5 << 20
	maxParts = 10000
	// MaxSingleUpload is the size up to which an object is sent in one request.
	MaxSingleUpload = 2 * partSize
)

// Put stores an object, whole or not at all. It reads the content twice and buffers none of it. If Put fails on an
// object above MaxSingleUpload, the next Put of that name sends only the parts that the bucket does not have.
func (b *Bucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if size > MaxSingleUpload {
		return b.putInParts(ctx, b.prefix+name, content, size)
	}
	body, err := digest(content, 0, size)
	if err != nil {
		return err
	}
	// DisableContentSha256 only turns off the chunked encoding, which some storage lacks. The SHA-256 is still signed.
	_, err = b.core.PutObject(ctx, b.bucket, b.prefix+name, body, size, body.md5Base64(), body.sha256Hex,
		minio.PutObjectOptions{DisableContentSha256: true})
	return b.explain(err)
}

// PutAnew stores an object over a fast link. Unlike Put it never adopts an unfinished upload, so several writers
// may store the same name at once. It buffers one part of a large object, of 16 MiB or more.
func (b *Bucket) PutAnew(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	_, err := b.core.Client.PutObject(ctx, b.bucket, b.prefix+name, io.NewSectionReader(content, 0, size), size,
		minio.PutObjectOptions{SendContentMd5: true})
	return b.explain(err)
}

// payload is the body of one request.
type payload struct {
	*io.SectionReader
	md5       []byte
	sha256Hex string
}

func (p payload) md5Base64() string { return base64.StdEncoding.EncodeToString(p.md5) }

func digest(content io.ReaderAt, off, size int64) (payload, error) {
	weak, strong := md5.New(), sha256.New()
	if _, err := io.CopyN(io.MultiWriter(weak, strong), io.NewSectionReader(content, off, size), size); err != nil {
		return payload{}, fmt.Errorf("read the content to upload: %w", err)
	}
	return payload{io.NewSectionReader(content, off, size), weak.Sum(nil), hex.EncodeToString(strong.Sum(nil))}, nil
}

// putInParts keeps no state of its own: the bucket knows the unfinished upload, so another node can finish it too.
func (b *Bucket) putInParts(ctx context.Context, key string, content io.ReaderAt, size int64) error {
	id, present, resumable := b.unfinished(ctx, key)
	if id == "" {
		var err error
		if id, err = b.core.NewMultipartUpload(ctx, b.bucket, key, minio.PutObjectOptions{}); err != nil {
			return b.explain(err)
		}
	}
	parts, err := b.sendParts(ctx, key, id, present, io.NewSectionReader(content, 0, size))
	if err == nil {
		_, err = b.core.CompleteMultipartUpload(ctx, b.bucket, key, id, parts, minio.PutObjectOptions{})
		resumable = resumable && minio.ToErrorResponse(err).StatusCode/100 != 4 // the same parts would be refused again
		err = b.explain(err)
	}
	if err != nil && !resumable {
		// The parts would be billed for ever. This outlives a cancellation, which is the usual cause of the failure.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		_ = b.core.AbortMultipartUpload(ctx, b.bucket, key, id) // the upload's own error is the one to report
	}
	return err
}

func (b *Bucket) sendParts(ctx context.Context, key, id string, present map[int]string, content *io.SectionReader) ([]minio.CompletePart, error) {
	var parts []minio.CompletePart
	step := max(partSize, (content.Size()+maxParts-1)/maxParts)
	for off := int64(0); off < content.Size(); off += step {
		body, err := digest(content, off, min(step, content.Size()-off))
		if err != nil {
			return nil, err
		}
		// A part's ETag is its MD5, except under some kinds of server-side encryption. Those parts are sent again.
		part := minio.CompletePart{PartNumber: len(parts) + 1, ETag: hex.EncodeToString(body.md5)}
		if present[part.PartNumber] != part.ETag {
			sent, err := b.core.PutObjectPart(ctx, b.bucket, key, id, part.PartNumber, body, body.Size(),
				minio.PutObjectPartOptions{Md5Base64: body.md5Base64(), Sha256Hex: body.sha256Hex, DisableContentSha256: true})
			if err != nil {
				return nil, b.explain(err)
			}
			part.ETag = sent.ETag
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// unfinished returns an unfinished upload of a key, if there is one, with the ETags of its parts by number. Keys that
// may write but not list uploads can still upload; resumable is then false.
func (b *Bucket) unfinished(ctx context.Context, key string) (id string, etags map[int]string, resumable bool) {
	uploads, err := b.core.ListMultipartUploads(ctx, b.bucket, key, "", "", "", 1000)
	if err != nil {
		return "", nil, false
	}
	for _, upload := range uploads.Uploads {
		if upload.Key == key {
			id = upload.UploadID // the last one is the newest
		}
	}
	etags = map[int]string{}
	for marker := 0; id != ""; {
		page, err := b.core.ListObjectParts(ctx, b.bucket, key, id, marker, 1000)
		if err != nil {
			break // the parts that are not known are sent again
		}
		for _, part := range page.ObjectParts {
			etags[part.PartNumber] = strings.Trim(part.ETag, `"`)
		}
		if !page.IsTruncated || page.NextPartNumberMarker <= marker {
			break
		}
		marker = page.NextPartNumberMarker
	}
	return id, etags, true
}

// AbortUploads deletes the parts of the unfinished uploads that abandoned selects, of the first 1,000 under the prefix.
func (b *Bucket) AbortUploads(ctx context.Context, abandoned func(name string, started time.Time) bool) error {
	uploads, err := b.core.ListMultipartUploads(ctx, b.bucket, b.prefix, "", "", "", 1000)
	if err != nil {
		return b.explain(err)
	}
	for _, upload := range uploads.Uploads {
		if name, ok := strings.CutPrefix(upload.Key, b.prefix); ok && abandoned(name, upload.Initiated) {
			if err := b.core.AbortMultipartUpload(ctx, b.bucket, upload.Key, upload.UploadID); err != nil {
				return b.explain(err)
			}
		}
	}
	return nil
}
