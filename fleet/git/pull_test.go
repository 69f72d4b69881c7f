package git_test

import (
	"context"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestPullWithALargeFile(t *testing.T) {
	upstream := newHub(t, git.Config{})
	web := httptest.NewTLSServer(upstream.server)
	defer web.Close()
	work := upstream.work(1)
	upstream.commit(work, "picture", strings.Repeat("x", 2000))
	upstream.git(work, "push", "-q", "origin", "main")
	hub, remote := newHub(t, git.Config{Limits: git.Limits{ObjectBytes: 1000}}), git.Remote{URL: web.URL + "/git/fleet", Client: web.Client()}
	if _, _, err := hub.server.Pull(t.Context(), "pulled", remote, io.Discard); err == nil || !strings.Contains(err.Error(), "more than 1000") {
		t.Errorf("with the server's limit: %v", err)
	}
	remote.MaxFileBytes = 3000
	if _, changed, err := hub.server.Pull(t.Context(), "pulled", remote, io.Discard); err != nil || !changed {
		t.Errorf("with the remote's limit: %v, %v", changed, err)
	}
}

func TestPull(t *testing.T) {
	upstream := newHub(t, git.Config{Authorize: func(r *http.Request, _ string, write bool) (string, error) {
		if _, password, _ := r.BasicAuth(); !write && password != "token" {
			return "", git.ErrUnauthenticated
		}
		return "x", nil
	}})
	web := httptest.NewTLSServer(upstream.server)
	defer web.Close()
	refuse := false
	hub := newHub(t, git.Config{Hooks: git.Hooks{PreReceive: func(_ context.Context, p git.Push, tree func(string) (fs.FS, error), _ io.Writer) error {
		files, err := tree(p.Updates[0].New)
		if err != nil {
			return err
		}
		if _, err := fs.Stat(files, "apps/a0.yaml"); err != nil || p.User != "source pulled" {
			t.Errorf("%v, user %q", err, p.User)
		}
		if refuse {
			return errors.New("1 error")
		}
		return nil
	}}})
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	remote := git.Remote{URL: web.URL + "/git/fleet", Password: "token", CA: ca}
	pull := func() (string, bool, error) { return hub.server.Pull(t.Context(), "pulled", remote, io.Discard) }
	if _, _, err := pull(); err == nil || !strings.Contains(err.Error(), "has no branch refs/heads/main") {
		t.Errorf("empty upstream: %v", err)
	}
	work := upstream.work(3)
	upstream.git(work, "push", "-q", "origin", "main")
	if commit, changed, err := pull(); err != nil || !changed || commit != upstream.head(work) {
		t.Fatalf("first: %s %v %v", commit, changed, err)
	}
	if _, changed, err := pull(); err != nil || changed {
		t.Errorf("nothing new: %v %v", changed, err)
	}
	upstream.commit(work, "more", "x")
	upstream.git(work, "push", "-q", "origin", "main")
	refuse = true
	if _, changed, err := pull(); err == nil || changed {
		t.Errorf("refused by the hook: %v %v", changed, err)
	}
	refuse = false
	if commit, changed, err := pull(); err != nil || !changed || commit != upstream.head(work) {
		t.Errorf("second: %s %v %v", commit, changed, err)
	}
	if head, err := hub.server.Head("pulled", git.DefaultBranch); err != nil || head != upstream.head(work) {
		t.Errorf("head %s, %v", head, err)
	}
	hub.git(hub.dir+"/pulled.git", "fsck", "--full", "--strict")

	for name, row := range map[string]struct {
		remote git.Remote
		want   string
	}{
		"wrong login": {git.Remote{URL: remote.URL, Password: "x", Client: web.Client()}, "put a valid login"},
		"no TLS":      {git.Remote{URL: "http://127.0.0.1/x"}, "use https://"},
		"own disk":    {git.Remote{URL: "file:///etc"}, "use https://"},
		"a program":   {git.Remote{URL: "ext::sh -c id"}, "use https://"},
		"unknown CA":  {git.Remote{URL: remote.URL, Password: "token"}, "as ca.crt"},
		"damaged CA":  {git.Remote{URL: remote.URL, CA: ca[:100]}, "correct ca.crt"},
		"ssh, no key": {git.Remote{URL: "git@127.0.0.1:x/y"}, "ssh-keyscan"},
	} {
		_, _, err := hub.server.Pull(t.Context(), "other", row.remote, io.Discard)
		if err == nil || !strings.Contains(strings.Join(remedy.All(err), " "), row.want) {
			t.Errorf("%s: %v (try: %v)", name, err, remedy.All(err))
		}
	}
}
