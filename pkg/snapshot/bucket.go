package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/remedy"
)

// Bucket is a Store in storage that speaks S3: a folder in a bucket. Requests name the bucket in the path, which all such storage knows. An object
// is there whole or not at all, because its length and its SHA-256 are sent, and signed, before it.
type Bucket struct {
	URL    *url.URL // https://ENDPOINT/BUCKET/FOLDER
	Region string
	// Keys are asked for at each request: they may be changed while atoll runs.
	Keys   func() (Keys, error)
	Client *http.Client
	Now    func() time.Time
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
	const try = "write aws_access_key_id = ... and aws_secret_access_key = ... into %s, readable for root alone"
	data, err := os.ReadFile(file)
	if err != nil {
		return k, remedy.Wrap(fmt.Errorf("read the keys of the bucket: %w", err), try, file)
	}
	for line := range strings.Lines(string(data)) {
		name, value, _ := strings.Cut(line, "=")
		switch value = strings.TrimSpace(value); strings.TrimSpace(name) {
		case "aws_access_key_id":
			if k.ID == "" {
				k.ID = value
			}
		case "aws_secret_access_key":
			if k.Secret == "" {
				k.Secret = value
			}
		}
	}
	if k.ID == "" || k.Secret == "" {
		return Keys{}, remedy.Wrap(fmt.Errorf("%s has not both keys of the bucket", file), try, file)
	}
	return k, nil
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

// split returns bucket and folder; the folder ends with a slash unless there is none.
func (b *Bucket) split() (bucket, folder string) {
	bucket, folder, _ = strings.Cut(strings.TrimPrefix(b.URL.Path, "/"), "/")
	if folder != "" {
		folder += "/"
	}
	return bucket, folder
}

func (b *Bucket) object(name string) (string, error) {
	if _, _, ok := parseName(name); !ok {
		return "", fmt.Errorf("%w: %q", ErrNone, name)
	}
	bucket, folder := b.split()
	return "/" + bucket + "/" + folder + name + Extension, nil
}

// List implements Store.
func (b *Bucket) List(ctx context.Context) (infos []Info, err error) {
	bucket, folder := b.split()
	query := url.Values{"list-type": {"2"}, "prefix": {folder}}
	for {
		var page struct {
			IsTruncated           bool
			NextContinuationToken string
			Contents              []struct {
				Key  string
				Size int64
			}
		}
		answer, err := b.call(ctx, http.MethodGet, "/"+bucket, query, nil)
		if err != nil {
			return nil, fmt.Errorf("list snapshots: %w", err)
		}
		err = xml.NewDecoder(io.LimitReader(answer.Body, 16<<20)).Decode(&page)
		answer.Body.Close()
		if err != nil {
			return nil, fmt.Errorf("list snapshots: %w", err)
		}
		for _, o := range page.Contents {
			name, ok := strings.CutSuffix(strings.TrimPrefix(o.Key, folder), Extension)
			if series, at, known := parseName(name); ok && known && path.Base(name) == name {
				infos = append(infos, Info{Name: name, Series: series, Created: at, Bytes: o.Size})
			}
		}
		if !page.IsTruncated || page.NextContinuationToken == "" {
			sortInfos(infos)
			return infos, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

// Put implements Store.
func (b *Bucket) Put(ctx context.Context, name string, from io.Reader) error {
	object, err := b.object(name)
	if err != nil {
		return err
	}
	file, ok := from.(io.ReadSeeker)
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
	p := &payload{file: file}
	if err := p.measure(); err != nil {
		return fmt.Errorf("read snapshot %s: %w", name, err)
	}
	answer, err := b.call(ctx, http.MethodPut, object, nil, p)
	if err != nil {
		return err
	}
	return answer.Body.Close()
}

// payload is what is sent, with its length and sum.
type payload struct {
	file io.ReadSeeker
	size int64
	sum  string
}

func (p *payload) measure() error {
	if _, err := p.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	h := sha256.New()
	size, err := io.Copy(h, p.file)
	if err != nil {
		return err
	}
	p.size, p.sum = size, hex.EncodeToString(h.Sum(nil))
	_, err = p.file.Seek(0, io.SeekStart)
	return err
}

// Get implements Store.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := b.object(name)
	if err != nil {
		return nil, err
	}
	answer, err := b.call(ctx, http.MethodGet, object, nil, nil)
	if err != nil {
		return nil, err
	}
	return answer.Body, nil
}

// SignerOf tells who says to have signed a snapshot. It fetches no more than the end of it.
func (b *Bucket) SignerOf(ctx context.Context, name string) (Signer, error) {
	object, err := b.object(name)
	if err != nil {
		return "", err
	}
	r, err := b.request(ctx, http.MethodGet, object, nil, nil)
	if err != nil {
		return "", err
	}
	r.Header.Set("Range", fmt.Sprintf("bytes=-%d", sealSize))
	answer, err := b.send(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusPartialContent {
		return "", errors.New("the bucket does not give a part of an object")
	}
	end, err := io.ReadAll(io.LimitReader(answer.Body, sealSize))
	if err != nil {
		return "", err
	}
	return claimed(end)
}

// Delete implements Store.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	object, err := b.object(name)
	if err != nil {
		return err
	}
	answer, err := b.call(ctx, http.MethodDelete, object, nil, nil)
	if errors.Is(err, ErrNone) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("delete snapshot %s: %w", name, err)
	}
	return answer.Body.Close()
}

// call sends one signed request. The caller closes the body of an answer that is no error.
func (b *Bucket) call(ctx context.Context, method, object string, query url.Values, p *payload) (*http.Response, error) {
	r, err := b.request(ctx, method, object, query, p)
	if err != nil {
		return nil, err
	}
	return b.send(r)
}

// request makes a signed request. Headers that are added to it are not signed.
func (b *Bucket) request(ctx context.Context, method, object string, query url.Values, p *payload) (*http.Request, error) {
	keys, err := b.Keys()
	if err != nil {
		return nil, err
	}
	u := &url.URL{Scheme: b.URL.Scheme, Host: b.URL.Host, Path: object, RawPath: escaped(object), RawQuery: canonicalQuery(query)}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	sum := emptySum
	if p != nil {
		r.Body, r.ContentLength, sum = io.NopCloser(p.file), p.size, p.sum
	}
	sign(r, keys, b.Region, sum, b.Now())
	return r, nil
}

func (b *Bucket) send(r *http.Request) (*http.Response, error) {
	answer, err := b.Client.Do(r)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("reach the bucket: %w", err), "check snapshot-s3, and that this machine reaches it; copies are made as soon as it does")
	}
	if answer.StatusCode/100 == 2 {
		return answer, nil
	}
	defer answer.Body.Close()
	return nil, refusal(answer, r.Method)
}

// refusal says what the storage said, and what to do about it.
func refusal(answer *http.Response, method string) error {
	var said struct{ Code, Message string }
	_ = xml.NewDecoder(io.LimitReader(answer.Body, 64<<10)).Decode(&said) // some answers are empty
	err := fmt.Errorf("the bucket says %s: %s %s", answer.Status, said.Code, said.Message)
	switch {
	case said.Code == "NoSuchBucket":
		return remedy.Wrap(err, "make the bucket, or name another one in snapshot-s3")
	case answer.StatusCode == http.StatusNotFound && method != http.MethodPut:
		return fmt.Errorf("%w: %w", ErrNone, err)
	case said.Code == "RequestTimeTooSkewed":
		return remedy.Wrap(err, "set the clock of this machine: `date`")
	case said.Code == "AuthorizationHeaderMalformed", answer.StatusCode/100 == 3:
		return remedy.Wrap(err, "set snapshot-s3-region to the region of the bucket, and snapshot-s3 to its endpoint")
	case answer.StatusCode == http.StatusForbidden:
		return remedy.Wrap(err, "check the keys in the file that snapshot-s3-credentials names, and that they may list, read, write and delete in this directory")
	}
	return err
}
