package s3_test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/atollhq/atoll/internal/s3"
)

// A bucket with a default retention refuses an upload without a checksum.
func TestEveryUploadHasAChecksum(t *testing.T) {
	var uploads atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		sum := md5.Sum(body)
		switch {
		case r.Method != http.MethodPut:
			_, _ = fmt.Fprint(w, "<Result><Bucket>locked</Bucket><UploadId>1</UploadId></Result>")
		case err != nil || r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
			w.WriteHeader(http.StatusBadRequest)
		default:
			uploads.Add(1)
		}
	}))
	defer server.Close()
	b := open(t, s3.Config{URL: server.URL + "/locked", Transport: server.Client().Transport})
	for size, want := range map[int]int32{0: 1, 100: 1, 17 << 20: 2} {
		must(t, b.PutAnew(t.Context(), "a", bytes.NewReader(make([]byte, size)), int64(size)))
		if got := uploads.Swap(0); got != want {
			t.Errorf("%d bytes took %d uploads, want %d", size, got, want)
		}
	}
}

func TestARetentionIsToldFromMissingRights(t *testing.T) {
	for answer, locked := range map[string]bool{
		"<Code>AccessDenied</Code><Message>Access Denied because object protected by object lock.</Message>": true,
		"<Code>InvalidRequest</Code><Message>Object is WORM protected and cannot be overwritten</Message>":   true,
		"<Code>RetentionPolicyNotMet</Code>":                        true,
		"<Code>AccessDenied</Code><Message>Access Denied</Message>": false,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<Error>"+answer+"</Error>", http.StatusForbidden)
		}))
		err := open(t, s3.Config{URL: server.URL + "/locked"}).Delete(t.Context(), "a")
		server.Close()
		if err == nil || errors.Is(err, s3.ErrLocked) != locked {
			t.Errorf("%s: %v", answer, err)
		}
	}
}
