// Needs: git_test.go history_test.go

package git_test

import (
	"net/http"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// The history has a file that is too large, so the hub pulls the newest commit without it, and later one more.
func TestRecorderShallow(t *testing.T) {
	m := newMirror(t, func(next http.Handler) http.Handler { return next })
	m.commit(m.upstream, "video", noise(200_000))
	m.remove("video")
	m.pull(1)
	m.commit(m.upstream, "next", "1")
	m.pull(2)
	recorder.SaveFile(t, "hub/pulled", m.dir)
}
