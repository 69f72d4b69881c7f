package fetch_test

import (
	"archive/zip"
	"bytes"
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/fleet/git/gittest"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestAHostServesOnlyTheTeamsThatItNames(t *testing.T) {
	o := remotetest.New(t, password)
	o.Publish("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	o.Push("menu", "1.0.0", remotetest.Package(t, "menu", "1.0.0", nil))
	o.Commit("base", map[string]string{"a": "one"})
	var packed bytes.Buffer
	zipped := zip.NewWriter(&packed)
	checktest.Must(checktest.Must(zipped.Create("a.yaml")).Write([]byte("one")))
	checktest.NoError(t, zipped.Close())
	file, archiveURL := o.Put("/a.yaml", []byte("one")), o.Put("/a.zip", packed.Bytes())

	chart := func(repository, name string) func(context.Context, *fetch.Session) error {
		return func(ctx context.Context, s *fetch.Session) error {
			_, err := s.Chart(ctx, lockfile.ChartRef{Repository: repository, Name: name, Version: "1.0.0"})
			return err
		}
	}
	var archives *archive.Fetcher
	sources := map[string]func(context.Context, *fetch.Session) error{
		"chart": chart(o.URL+"/charts", "till"), "OCI chart": chart("oci://"+o.Host+"/team", "menu"),
		"file": func(ctx context.Context, s *fetch.Session) error { _, err := s.File(ctx, file); return err },
		"base": func(ctx context.Context, s *fetch.Session) error {
			_, _, err := s.Git(ctx, lockfile.GitRef{Repository: o.URL + "/git/base", Ref: "main"})
			return err
		},
		"archive": func(ctx context.Context, _ *fetch.Session) error {
			_, err := archives.FetchAtTimes(ctx, archiveURL, remotetest.Digest(packed.Bytes()))
			return err
		},
	}
	for name, get := range sources {
		for teams, allowed := range map[string]string{"": "", "till loyalty": "loyalty", "*": "signage"} {
			host := login(o)
			host.Teams = strings.Fields(teams)
			laptop := config(t, host)
			laptop.Personal = true
			locking := resolving(laptop)
			archives = archive.New(t.TempDir(), fetch.New(laptop).Client(), archive.Limits{})
			checktest.NoError(t, get(team.With(t.Context(), "signage"), locking))

			hub := fetch.New(config(t, host)).WithBackoff()
			archives = archive.New(t.TempDir(), hub.Client(), archive.Limits{})
			if teams != "*" {
				before := len(o.Logins())
				wantError(t, get(team.With(t.Context(), "signage"), pinned(hub, locking.Used())), "key teams")
				if len(o.Logins()) != before {
					t.Errorf("%s: a host for %q was called for another team", name, teams)
				}
			}
			// The failure before this must not pause the fetch.
			if err := get(team.With(t.Context(), allowed), pinned(hub, locking.Used())); err != nil {
				t.Errorf("%s: a host for %q does not serve %q: %v", name, teams, allowed, err)
			}
		}
	}
}

func TestATeamGetsNoOtherSettingOfAHost(t *testing.T) {
	ctx := team.With(t.Context(), "signage")
	other, shared := remotetest.New(t, ""), remotetest.New(t, password)
	key, identity := gittest.Identity(t)
	platform := fetch.Host{
		Name: other.Host, CA: other.CA, PlainHTTP: true, Identity: identity, KnownHosts: append([]byte("any "), ssh.MarshalAuthorizedKey(key)...),
	}
	own := login(shared)
	own.Teams = []string{"signage"}
	shared.Redirect("/moved.yaml", other.Put("/a.yaml", []byte("one")))
	hub := fetch.New(config(t, platform, own))
	for _, f := range []*fetch.Fetcher{hub, hub.Anonymous(t.TempDir())} {
		s := fetch.Resolving(f, lockfile.Lock{})
		for address, want := range map[string]string{
			"http://" + other.Host + "/a.yaml":                                  "does not use TLS",
			other.URL + "/a.yaml":                                               "has no public address",
			strings.Replace(other.URL, "127.0.0.1", "localhost", 1) + "/a.yaml": "has no public address",
		} {
			_, err := s.File(ctx, address)
			wantError(t, err, want)
		}
		_, _, err := s.Git(ctx, lockfile.GitRef{Repository: "ssh://git@" + other.Host + "/a/b", Ref: "HEAD"})
		wantError(t, err, "there is no SSH key")
	}
	_, err := fetch.Resolving(hub, lockfile.Lock{}).File(ctx, shared.URL+"/moved.yaml")
	if wantError(t, err, "has no public address"); len(other.Logins()) > 0 {
		t.Error("the platform's host was called")
	}
}

func TestATeamGetsNoCachedLoginOfARegistry(t *testing.T) {
	o, dir := remotetest.New(t, password), t.TempDir()
	helper := "#!/bin/sh\necho '{\"Username\":\"u\",\"Secret\":\"" + password + "\"}'\n"
	checktest.NoError(t, os.WriteFile(filepath.Join(dir, "docker-credential-test"), []byte(helper), 0o700))
	t.Setenv("PATH", dir)
	address := o.Put("/v2/", nil)
	registries := fetch.New(config(t, fetch.Host{Name: o.Host, CA: o.CA, CredentialHelper: "test", Images: true, Teams: []string{"loyalty"}})).Registries()
	for _, name := range []string{"", "signage", "loyalty"} {
		ctx := team.With(t.Context(), name)
		client, _, err := registries.Client(ctx, o.Host)
		if err != nil || (client == nil) != (name == "signage") {
			t.Fatalf("team %q has the client %v: %v", name, client, err)
		}
		if client != nil {
			response, err := client.Do(checktest.Must(http.NewRequestWithContext(ctx, http.MethodGet, address, nil)))
			if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
				t.Errorf("team %q gets %v: %v", name, response, err)
			}
		}
	}
}
