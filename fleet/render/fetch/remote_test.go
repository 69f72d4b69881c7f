package fetch_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/fleet/git/gittest"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/remedy"
)

const password = "correct-horse"

func config(t *testing.T, hosts ...fetch.Host) fetch.Config {
	return fetch.Config{Dir: t.TempDir(), HostsHint: "here", Hosts: func(context.Context) ([]fetch.Host, error) { return hosts, nil }}
}

func login(o *remotetest.Origin) fetch.Host {
	return fetch.Host{Name: o.Host, CA: o.CA, Password: password}
}

func resolving(cfg fetch.Config) *fetch.Session {
	return fetch.Resolving(fetch.New(cfg), lockfile.Lock{})
}

func pinned(f *fetch.Fetcher, lock lockfile.Lock) *fetch.Session {
	return fetch.Pinned(f, func() (lockfile.Lock, error) { return lock, nil })
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error, want %q", want)
	}
	text := err.Error() + "; " + remedy.Of(err)
	if !strings.Contains(text, want) || strings.Contains(text, password) || strings.Contains(text, "private page") {
		t.Fatalf("got %q, want %q, and neither a password nor a response", text, want)
	}
}

func TestChartVersions(t *testing.T) {
	o := remotetest.New(t, password)
	for _, v := range []string{"1.2.0", "1.10.0", "1.9.0", "1.11.0-rc.1", "2.0.0+build.5", "v3.0.0"} {
		o.Publish("till", v, remotetest.Package(t, "till", v, nil))
		o.Push("till", v, remotetest.Package(t, "till", v, nil))
	}
	for _, repository := range []string{o.URL + "/charts/", "oci://" + o.Host + "/team"} {
		for want, resolved := range map[string]string{
			"1.2.0": "1.2.0", "^1": "1.10.0", "~1.9": "1.9.0", ">=1.11.0-0 <2.0.0-0": "1.11.0-rc.1", "2.0.0+build.5": "2.0.0+build.5", "3.0.0": "v3.0.0", "*": "v3.0.0",
		} {
			ref := lockfile.ChartRef{Repository: repository, Name: "till", Version: want}
			locking := resolving(config(t, login(o)))
			if p, err := locking.Chart(t.Context(), ref); err != nil || p.Version != resolved {
				t.Fatalf("%s: got %q, %v, want %s", ref, p.Version, err, resolved)
			}
			if p, err := pinned(fetch.New(config(t, login(o))), locking.Used()).Chart(t.Context(), ref); err != nil || p.Version != resolved {
				t.Fatalf("%s, by its pin: got %q, %v", ref, p.Version, err)
			}
		}
		_, err := resolving(config(t, login(o))).Chart(t.Context(), lockfile.ChartRef{Repository: repository, Name: "till", Version: "^4"})
		wantError(t, err, "the newest is v3.0.0")
		_, err = resolving(config(t, fetch.Host{Name: o.Host, CA: o.CA})).Chart(t.Context(), lockfile.ChartRef{Repository: repository, Name: "till", Version: "^1"})
		wantError(t, err, "add or correct the credentials for host "+o.Host)
	}
}

func TestIndexThatPointsToARegistry(t *testing.T) {
	o := remotetest.New(t, password)
	o.Push("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	o.Put("/index.yaml", fmt.Appendf(nil, `{"entries": {"till": [{"version": "1.0.0", "urls": ["oci://%s/team/till:1.0.0"]}]}}`, o.Host))
	s := resolving(config(t, login(o)))
	if _, err := s.Chart(t.Context(), lockfile.ChartRef{Repository: o.URL, Name: "till", Version: "1.x"}); err != nil {
		t.Fatal(err)
	}
	if got := s.Used().Charts[0].URL; got != "oci://"+o.Host+"/team/till" {
		t.Errorf("pinned %s", got)
	}
}

type sharedMap map[string][]byte

func (m sharedMap) Get(_ context.Context, name string) ([]byte, error) { return m[name], nil }
func (m sharedMap) Put(_ context.Context, name string, data []byte) error {
	m[name] = data
	return nil
}

func TestContentOutlivesItsOrigin(t *testing.T) {
	o := remotetest.New(t, password)
	o.Commit("base", map[string]string{"a": "one"})
	file, ref := o.Put("/a.yaml", []byte("one")), lockfile.GitRef{Repository: o.URL + "/git/base", Ref: "main"}
	getBoth := func(s *fetch.Session) error {
		_, fileErr := s.File(t.Context(), file)
		_, _, gitErr := s.Git(t.Context(), ref)
		return errors.Join(fileErr, gitErr)
	}
	locking := resolving(config(t, login(o)))
	first, second, shared := config(t, login(o)), config(t, login(o)), sharedMap{}
	first.Shared, second.Shared = shared, shared
	if err := errors.Join(getBoth(locking), getBoth(pinned(fetch.New(first), locking.Used()))); err != nil {
		t.Fatal(err)
	}
	o.Close()
	if err := getBoth(pinned(fetch.New(second), locking.Used())); err != nil {
		t.Fatalf("a second replica: %v", err)
	}
	stored, err := filepath.Glob(filepath.Join(first.Dir, "remote", "*"))
	if err != nil || len(stored) != 2 {
		t.Fatalf("stored %v, %v", stored, err)
	}
	for _, name := range stored {
		if err := os.WriteFile(name, []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := getBoth(pinned(fetch.New(first), locking.Used())); err != nil {
		t.Fatalf("after damage to the local copies: %v", err)
	}
	first.Shared, first.Offline = nil, true
	if err := getBoth(pinned(fetch.New(first), locking.Used())); err != nil {
		t.Fatalf("after a restart, from the directory alone: %v", err)
	}
}

func TestContentThatDisagreesWithTheLock(t *testing.T) {
	o := remotetest.New(t, password)
	o.Publish("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	ref := lockfile.ChartRef{Repository: o.URL + "/charts", Name: "till", Version: "1.0.0"}
	cache := config(t, login(o))
	locking := resolving(cache)
	if _, err := locking.Chart(t.Context(), ref); err != nil {
		t.Fatal(err)
	}
	replaced := remotetest.Package(t, "till", "1.0.0", map[string]string{"values.yaml": "note: x"})
	o.Publish("till", "1.0.0", replaced)
	patient := fetch.New(config(t, login(o))).WithBackoff()
	_, err := pinned(patient, locking.Used()).Chart(t.Context(), ref)
	wantError(t, err, "does not match the digest in fleet.lock")
	if strings.Contains(err.Error(), remotetest.Digest(replaced)) {
		t.Errorf("the error gives the digest of the unexpected content: %v", err)
	}
	requests := len(o.Logins())
	_, err = pinned(patient, locking.Used()).Chart(t.Context(), ref)
	if wantError(t, err, "does not match"); len(o.Logins()) != requests {
		t.Error("the origin was asked again during the pause")
	}

	ref.Version = "1.1.0"
	_, err = pinned(fetch.New(cache), locking.Used()).Chart(t.Context(), ref)
	wantError(t, err, "is not pinned in fleet.lock; run `atoll fleet lock`")
	edited := locking.Used()
	edited.Charts[0].Version, edited.Charts[0].Resolved = "1.1.0", "1.1.0"
	_, err = pinned(fetch.New(cache), edited).Chart(t.Context(), ref)
	wantError(t, err, "is that of version 1.0.0, not 1.1.0")
}

func TestCredentialsStayWithTheirHost(t *testing.T) {
	private, mirror := remotetest.New(t, password), remotetest.New(t, "")
	data := remotetest.Package(t, "till", "1.0.0", nil)
	private.Publish("till", "1.0.0", data)
	private.Push("till", "1.0.0", data)
	mirror.Commit("base", map[string]string{"a": "one"})
	private.Redirect("/charts/till-1.0.0.tgz", mirror.Put("/till.tgz", data))
	private.Redirect("/v2/team/till/blobs/"+remotetest.Digest(data), mirror.URL+"/till.tgz")
	private.Redirect("/git/base/info/refs", mirror.URL+"/git/base/info/refs?service=git-upload-pack")

	chart := lockfile.ChartRef{Repository: private.URL + "/charts", Name: "till", Version: "1.0.0"}
	_, err := resolving(config(t, login(private))).Chart(t.Context(), chart)
	wantError(t, err, "if "+mirror.Host+" has a private CA")

	s := resolving(config(t, login(private), fetch.Host{Name: mirror.Host, CA: mirror.CA}))
	_, httpErr := s.Chart(t.Context(), chart)
	chart.Repository = "oci://" + private.Host + "/team"
	_, ociErr := s.Chart(t.Context(), chart)
	_, _, gitErr := s.Git(t.Context(), lockfile.GitRef{Repository: private.URL + "/git/base", Ref: "HEAD"})
	if err := errors.Join(httpErr, ociErr, gitErr); err != nil {
		t.Fatal(err)
	}
	if logins := mirror.Logins(); len(logins) < 4 || slices.ContainsFunc(logins, func(l string) bool { return l != "" }) {
		t.Errorf("the mirror saw the logins %q", logins)
	}
}

// Public registries exchange the login for a token, and redirect downloads to storage that must see neither.
func TestRegistryWithATokenService(t *testing.T) {
	storage := remotetest.New(t, "")
	storage.Push("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	registry := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, given, _ := r.BasicAuth(); {
		case r.URL.Path == "/token" && given == password:
			_, _ = w.Write([]byte(`{"token": "short-lived"}`)) // the client reports it
		case r.Header.Get("Authorization") == "Bearer short-lived":
			http.Redirect(w, r, storage.URL+r.URL.Path, http.StatusTemporaryRedirect)
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="https://`+r.Host+`/token",service="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer registry.Close()
	host := fetch.Host{Name: strings.TrimPrefix(registry.URL, "https://"), CA: storage.CA, Password: "wrong"}
	ref := lockfile.ChartRef{Repository: "oci://" + host.Name + "/team", Name: "till", Version: "^1"}
	_, err := resolving(config(t, host)).Chart(t.Context(), ref)
	wantError(t, err, "add or correct the credentials")
	host.Password = password
	if _, err := resolving(config(t, host, fetch.Host{Name: storage.Host, CA: storage.CA})).Chart(t.Context(), ref); err != nil {
		t.Fatal(err)
	}
	if logins := strings.Join(storage.Logins(), ""); logins != "" {
		t.Errorf("the storage saw %q", logins)
	}
}

func TestStalledSSHServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, _ := listener.Accept() // nil fails the test below
		accepted <- conn
		cancel()
	}()
	key, identity := gittest.Identity(t)
	host := fetch.Host{Name: listener.Addr().String(), Identity: identity, KnownHosts: append([]byte("any "), ssh.MarshalAuthorizedKey(key)...)}
	_, _, err = resolving(config(t, host)).Git(ctx, lockfile.GitRef{Repository: "ssh://git@" + host.Name + "/a/b", Ref: "HEAD"})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	if err := errors.Join((<-accepted).Close(), listener.Close()); err != nil {
		t.Error(err)
	}
}

func TestPlainHTTPNeedsConsent(t *testing.T) {
	var requests atomic.Int32
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer plain.Close()
	o := remotetest.New(t, password)
	o.Redirect("/a.yaml", plain.URL+"/a.yaml")
	s := resolving(config(t, login(o)))
	for _, address := range []string{plain.URL + "/a.yaml", o.URL + "/a.yaml"} {
		_, err := s.File(t.Context(), address)
		wantError(t, err, "does not use TLS")
	}
	_, _, err := s.Git(t.Context(), lockfile.GitRef{Repository: plain.URL + "/a/b", Ref: "HEAD"})
	if wantError(t, err, "does not use TLS"); requests.Load() != 0 {
		t.Fatal("the plain server was called")
	}
	allowed := resolving(config(t, fetch.Host{Name: strings.TrimPrefix(plain.URL, "http://"), PlainHTTP: true}))
	if _, err := allowed.File(t.Context(), plain.URL+"/a.yaml"); err != nil {
		t.Fatal(err)
	}
}

func TestBadAddressesAndAnswers(t *testing.T) {
	o := remotetest.New(t, password)
	o.Put("/page/info/refs", []byte("private page"))
	s := resolving(config(t, login(o)))
	for address, want := range map[string]string{
		"https://me:" + password + "@" + o.Host + "/a": "contains a login",
		o.URL + "/missing":                     "answered 404",
		o.Put("/large", make([]byte, 4<<20+1)): "larger than the limit of 4 MiB",
	} {
		_, err := s.File(t.Context(), address)
		wantError(t, err, want)
	}
	o.Commit("base", map[string]string{"a": "one"})
	for ref, want := range map[lockfile.GitRef]string{
		{Repository: o.URL + "/page", Ref: "HEAD"}:                      "does not answer as a Git server",
		{Repository: o.URL + "/missing", Ref: "HEAD"}:                   "answered 404",
		{Repository: o.URL + "/git/base", Ref: "v9"}:                    "no such branch or tag",
		{Repository: o.URL + "/git/base", Ref: strings.Repeat("a", 40)}: "has no commit",
		{Repository: filepath.Join(o.GitDir, "base"), Ref: "HEAD"}:      "file:// is not supported",
	} {
		_, _, err := s.Git(t.Context(), ref)
		wantError(t, err, want)
	}
}

func TestGitRevisions(t *testing.T) {
	o := remotetest.New(t, password)
	untagged := o.Commit("base", map[string]string{"dir/a": "zero"})
	if err := errors.Join(os.Symlink("dir/a", filepath.Join(o.GitDir, "base", "link")), os.Symlink("../outside", filepath.Join(o.GitDir, "base", "out"))); err != nil {
		t.Fatal(err)
	}
	o.Commit("base", map[string]string{"dir/a": "one"})
	o.Git("base", "tag", "-a", "-m", "first", "v1")
	o.Commit("base", map[string]string{"dir/a": "two"})
	key, identity := gittest.Identity(t)
	address, hostKey := gittest.SSHHost(t, filepath.Join(o.GitDir, "base"), key)
	overSSH := fetch.Host{Name: address, Identity: identity, KnownHosts: append([]byte("any "), ssh.MarshalAuthorizedKey(hostKey)...)}
	sshURL := "ssh://git@" + address + "/base"

	_, _, err := resolving(config(t)).Git(t.Context(), lockfile.GitRef{Repository: sshURL, Ref: "HEAD"})
	wantError(t, err, "there is no SSH key for "+address)

	locking := resolving(config(t, login(o), overSSH))
	check := func(s *fetch.Session) {
		for _, repository := range []string{o.URL + "/git/base", sshURL} {
			for ref, want := range map[string]string{"HEAD": "two", "main": "two", "v1": "one", "refs/tags/v1": "one", untagged: "zero"} {
				files, _, err := s.Git(t.Context(), lockfile.GitRef{Repository: repository, Ref: ref})
				if err != nil {
					t.Fatal(err)
				}
				name := "link"
				if ref == untagged {
					name = "dir/a"
				}
				if got, err := fs.ReadFile(files, name); string(got) != want {
					t.Errorf("%s at %s: got %q, %v, want %s", repository, ref, got, err, want)
				}
				if _, err := fs.Stat(files, "out"); err == nil {
					t.Error("a link out of the repository was kept")
				}
			}
		}
	}
	check(locking)
	o.Commit("base", map[string]string{"dir/a": "three"})
	check(pinned(fetch.New(config(t, login(o), overSSH)), locking.Used()))

	// The digest is a stored format: locks that exist must keep verifying.
	pin, _ := locking.Used().Commit(lockfile.GitRef{Repository: sshURL, Ref: untagged})
	if want := remotetest.Digest([]byte(strings.TrimPrefix(remotetest.Digest([]byte("zero")), "sha256:") + " dir/a\x00")); pin.Digest != want {
		t.Errorf("digest %s, want %s", pin.Digest, want)
	}
}

func TestWorkstationCredentials(t *testing.T) {
	o, registry := remotetest.New(t, password), remotetest.New(t, password)
	o.Publish("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	registry.Push("till", "1.0.0", remotetest.Package(t, "till", "1.0.0", nil))
	dir := t.TempDir()
	remotetest.Write(t, dir, map[string]string{
		"ca.pem":            string(o.CA),
		"hosts.yaml":        fmt.Sprintf("hosts: [{host: '%s', caFile: ca.pem}]", registry.Host),
		"repositories.yaml": fmt.Sprintf("repositories: [{url: '%s/charts', username: me, password: %s, caFile: %s/ca.pem}]", o.URL, password, dir),
		"config.json":       fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, registry.Host, base64.StdEncoding.EncodeToString([]byte("me:"+password))),
	})
	t.Setenv("ATOLL_CACHE_DIR", t.TempDir())
	t.Setenv("ATOLL_HOSTS_FILE", filepath.Join(dir, "hosts.yaml"))
	t.Setenv("HELM_CONFIG_HOME", dir)
	t.Setenv("DOCKER_CONFIG", dir)
	for _, repository := range []string{o.URL + "/charts", "oci://" + registry.Host + "/team"} {
		if _, err := resolving(fetch.Workstation()).Chart(t.Context(), lockfile.ChartRef{Repository: repository, Name: "till", Version: "*"}); err != nil {
			t.Error(err)
		}
	}
	remotetest.Write(t, dir, map[string]string{"hosts.yaml": "hosts:\n- " + password})
	_, err := resolving(fetch.Workstation()).File(t.Context(), o.URL+"/a")
	wantError(t, err, "line 2 is not valid")
}
