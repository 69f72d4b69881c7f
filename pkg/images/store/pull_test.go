package store_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/pkg/images/store"
)

func TestExplainKeepsOnlyTheCause(t *testing.T) {
	err := store.Explain(status.Error(codes.Unknown, `failed to pull and unpack image "r.test/a:1": failed to resolve reference "r.test/a:1": `+
		`failed to do request: Head "https://r.test/v2/a/manifests/1": dial tcp: lookup r.test: read udp 10.0.0.2:40123->10.0.0.1:53: i/o timeout`))
	if want := "dial tcp: lookup r.test: read udp 10.0.0.1:53: i/o timeout"; err.Error() != want || errors.Is(err, store.ErrRefused) {
		t.Errorf("got %q, want %q and no refusal", err, want)
	}
}
