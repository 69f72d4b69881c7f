package registry

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
)

// bodyIdleTimeout ends a request whose body stands still, which frees its upload for the client's next attempt.
const bodyIdleTimeout = 2 * time.Minute

// lingerFor is how long the rest of a refused body is read.
const lingerFor = 5 * time.Second

// linger lets a client read why its upload was refused. net/http would close an HTTP/1 connection with much of the body
// unread, and the client would see only the reset.
func linger(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		if r.ProtoMajor != 1 || r.ContentLength == 0 || control.EnableFullDuplex() != nil {
			next.ServeHTTP(w, r)
			return
		}
		kept := r.WithContext(r.Context())
		kept.Body = io.NopCloser(r.Body) // a proxy to the leader closes the body
		next.ServeHTTP(w, kept)
		err := errors.Join(control.Flush(), control.SetReadDeadline(time.Now().Add(lingerFor)))
		if err == nil {
			_, err = io.Copy(io.Discard, r.Body) // ends when the client has read the answer and stops sending
		}
		if err != nil {
			panic(http.ErrAbortHandler) // closes the connection, so that the rest of the body is never taken for a request
		}
	})
}

// Read reads the request's body. Its errors are the client's, not the hub's.
func (q *request) Read(p []byte) (int, error) {
	// The deadline is lifted after each read: it would also cancel a request whose body is complete. A writer without
	// deadlines leaves a dead client to TCP keep-alives.
	control := http.NewResponseController(q.w)
	_ = control.SetReadDeadline(time.Now().Add(bodyIdleTimeout))
	n, err := q.Body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, protocolError{http.StatusBadRequest, "BLOB_UPLOAD_INVALID", "read the request: " + err.Error()}
	}
	_ = control.SetReadDeadline(time.Time{})
	return n, err
}

func (q *request) putManifest() error {
	raw, err := io.ReadAll(io.LimitReader(q, imagestore.MaxManifestBytes+1))
	if err != nil {
		return err
	}
	m, err := q.cfg.Store.PutManifest(q.Context(), q.name, q.last, q.Header.Get("Content-Type"), raw)
	if err != nil {
		return err
	}
	q.cfg.Audit("image.push", q.user, "repository", q.name, "version", q.last, "digest", m.Descriptor.Digest)
	if m.Subject != nil {
		q.w.Header().Set("OCI-Subject", m.Subject.Digest.String())
	}
	return q.created("manifests", m.Descriptor.Digest)
}

func (q *request) created(kind string, d digest.Digest) error {
	q.w.Header().Set("Location", "/v2/"+q.name+"/"+kind+"/"+d.String())
	q.w.Header().Set(headerDigest, d.String())
	q.w.WriteHeader(http.StatusCreated)
	return nil
}

func (q *request) deleteManifest() error {
	if err := q.cfg.Store.Delete(q.Context(), q.name, q.last); err != nil {
		return err
	}
	q.cfg.Audit("image.delete", q.user, "repository", q.name, "version", q.last)
	q.w.WriteHeader(http.StatusAccepted)
	return nil
}

func (q *request) startUpload() error {
	store, query := q.cfg.Store, q.URL.Query()
	if d := digest.Digest(query.Get("digest")); query.Has("digest") {
		if err := store.PutBlob(q.Context(), d, q); err != nil {
			return err
		}
		return q.created("blobs", d)
	}
	// The parameter "from" is not used, so a mount never calls an upstream. After a miss the client uploads the blob.
	if d := digest.Digest(query.Get("mount")); d != "" {
		if _, err := store.KeepBlob(q.Context(), d); err == nil {
			return q.created("blobs", d)
		}
	}
	id, err := store.StartUpload(q.Context())
	if err != nil {
		return err
	}
	q.describeUpload(id, 0)
	q.w.WriteHeader(http.StatusAccepted)
	return nil
}

func (q *request) describeUpload(id string, size int64) {
	q.w.Header().Set("Location", "/v2/"+q.name+"/blobs/uploads/"+id)
	q.w.Header().Set("Docker-Upload-UUID", id)
	q.w.Header().Set("Range", fmt.Sprintf("0-%d", max(size-1, 0)))
}

func (q *request) continueUpload() error {
	upload, err := q.cfg.Store.OpenUpload(q.last)
	if err != nil {
		return err
	}
	defer upload.Close()
	status := http.StatusNoContent
	switch q.Method {
	case http.MethodDelete:
		upload.Cancel()
		q.w.WriteHeader(status)
		return nil
	case http.MethodPut:
		d := digest.Digest(q.URL.Query().Get("digest"))
		if d.Validate() != nil { // before the body is appended, so that the request can be repeated
			return protocolError{http.StatusBadRequest, "DIGEST_INVALID", "the parameter digest must be the blob's digest"}
		}
		if err := q.appendChunk(upload); err != nil {
			return err
		}
		if err := upload.Commit(q.Context(), d); err != nil {
			return err
		}
		return q.created("blobs", d)
	case http.MethodPatch:
		if err := q.appendChunk(upload); err != nil {
			return err
		}
		status = http.StatusAccepted
	}
	size, err := upload.Size()
	if err != nil {
		return err
	}
	q.describeUpload(q.last, size)
	q.w.WriteHeader(status)
	return nil
}

func (q *request) appendChunk(upload *imagestore.Upload) error {
	size, err := upload.Size()
	if err != nil {
		return err
	}
	if header := q.Header.Get("Content-Range"); header != "" && !continues(header, size, q.ContentLength) {
		q.describeUpload(q.last, size)
		return protocolError{
			http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID",
			fmt.Sprintf("Content-Range must begin at byte %d and match the length of the body", size),
		}
	}
	return upload.Append(q)
}

// continues reports whether a Content-Range, FIRST-LAST, describes a body that follows size bytes. length is -1 if it
// is unknown.
func continues(header string, size, length int64) bool {
	from, to, _ := strings.Cut(header, "-")
	first, firstErr := strconv.ParseInt(from, 10, 64)
	last, lastErr := strconv.ParseInt(to, 10, 64)
	return firstErr == nil && lastErr == nil && first == size && last >= first-1 && (length < 0 || last-first == length-1)
}
