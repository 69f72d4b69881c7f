package compose_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/cli/compose"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/goldentest"
)

var update = goldentest.Update

func shell(name string) (string, bool) {
	value, ok := map[string]string{"SHELL_TOKEN": "from-the-shell", "TAG": "9"}[name]
	return value, ok
}

// result is an import as text.
type result struct {
	git       string // all files
	decrypted string // "key=value" lines
	notes     string
	refusals  string
}

func importProject(t testing.TB, o compose.Options) (r result) {
	t.Helper()
	o.Shell = shell
	app, err := compose.Import(t.Context(), o)
	if err != nil {
		return result{refusals: err.Error()}
	}
	keys := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
	files, err := app.Files([]string{keys.Recipient()}, time.Now())
	checktest.NoError(t, err)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		r.git += fmt.Sprintf("==> %s\n%s", name, files[name])
		if strings.HasPrefix(name, "secret-") {
			var object map[string]any
			checktest.NoError(t, yaml.Unmarshal(files[name], &object))
			values, err := keys.Open(object)
			checktest.NoError(t, err)
			for _, v := range values {
				r.decrypted += fmt.Sprintf("%s=%s\n", v.Path[1], v.Value)
			}
		}
	}
	r.notes = strings.Join(app.Notes, "\n")
	return r
}

func project(t testing.TB, files map[string]string) string {
	dir := filepath.Join(t.TempDir(), "shop")
	for name, text := range files {
		checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func TestShop(t *testing.T) {
	r := importProject(t, compose.Options{Paths: []string{"testdata/shop"}})
	if strings.Contains(r.git, "example-only") {
		t.Error("the password is in clear text")
	}
	got := r.refusals
	for file := range strings.SplitSeq(r.git, "==> ") {
		if file != "" && !strings.HasPrefix(file, "secret-") { // ciphertext differs each time
			got += "==> " + file
		}
	}
	got += "==> decrypted\n" + r.decrypted + "==> notes\n" + r.notes + "\n"
	if *update {
		checktest.NoError(t, os.WriteFile("testdata/shop.golden", []byte(got), 0o644))
	}
	if want := string(checktest.Must(os.ReadFile("testdata/shop.golden"))); got != want {
		t.Errorf("run with -update, and read the diff:\n%s", got)
	}
}

// row is a project whose service web has the keys in web. Lines of rest follow that service.
type row struct {
	name, web, rest string
	files           map[string]string
	options         compose.Options
	// want is looked for in the refusals, the manifests with each run of white space as one blank, and the notes.
	want, secret string
}

func (r row) run(t *testing.T) result {
	files := map[string]string{"compose.yaml": "services:\n  web:\n    image: nginx:1\n    " + strings.ReplaceAll(r.web, "\n", "\n    ") + "\n" + r.rest}
	maps.Copy(files, r.files)
	r.options.Paths = []string{project(t, files)}
	return importProject(t, r.options)
}

func TestTranslations(t *testing.T) {
	type files = map[string]string
	for _, r := range []row{
		{name: "kubelet's variables", web: `command: ["$$(A)", "$$$$", "$$x"]`, want: `args: - "$$(A)" - "$$$" - "$x"`},
		{name: "empty entrypoint", web: "entrypoint: []\ncommand: run it", want: "command: - run - it imagePull"},
		{name: "override", web: "ports: [81:80]", files: files{"compose.override.yaml": "services: {web: {image: nginx:2}}"}, want: "image: nginx:2"},
		{name: "profile", rest: "  tool: {image: tool:1, profiles: [p]}", options: compose.Options{Profiles: []string{"p"}}, want: "image: tool:1"},
		{name: "inactive profile", rest: "  tool: {image: tool:1, profiles: [p]}", want: "tool: left out; --profile p"},
		{name: "built image", rest: "  api: {build: .}", options: compose.Options{Images: files{"api": "hub/api:1"}}, want: "image: hub/api:1"},
		{name: "latest", rest: "  api: {image: api}", want: "api: the tag latest"},
		{name: "shell is not read", web: `command: ["${TAG:-1}"]`, want: "TAG: the value in your shell was not used"},
		{name: "shell is not passed on", web: "environment: [SHELL_TOKEN]", want: "SHELL_TOKEN: has no value"},
		{name: "shell on request", web: "environment: [SHELL_TOKEN]", options: compose.Options{FromShell: []string{"SHELL_TOKEN"}}, secret: "from-the-shell"},
		{name: "env file", web: "env_file: a.env", files: files{"a.env": "TZ=UTC\nSMTP_PASS=hunter2\n"}, want: "TZ: from outside", secret: "hunter2"},
		{name: "raw env file", web: "env_file: [{path: e, format: raw}]", files: files{"e": "# a=b\nA='$B'\r\n"}, want: `env: - name: A value: "'$B'" image`},
		{name: "unquoted date", web: "environment: {OPENED: 2026-01-15}", want: "OPENED: YAML has turned"},
		{name: "--secret", web: "environment: {LICENCE: abc123}", options: compose.Options{Secrets: []string{"LICENCE"}}, secret: "abc123"},
		{name: "password in a URL", web: "environment: {BROKER: 'amqp://a:hunter2@mq'}", secret: "hunter2"},
		{name: "password in a command", web: "command: redis-server --requirepass hunter2", want: `- "$(COMPOSE_ARG_2)"`, secret: "hunter2"},
		{name: "password in a script", web: "command: sh -c 'app --db-pass=hunter2'", secret: "hunter2"},
		{name: "login in a script", web: "command: sh -c 'curl -u admin:hunter2 db'", secret: "hunter2"},
		{name: "password in a health check", web: "environment: {PASS: hunter2}\nhealthcheck: {test: [CMD, ping, -phunter2]}", want: "eval", secret: "hunter2"},
		{
			name: "password in a mounted directory", web: "volumes: [./c:/c:ro]",
			files: files{"c/a.ini": "password = hunter2\n", "c/sub/b.ini": "lanes = 4\n"}, want: "sub_b.ini: | lanes = 4", secret: "hunter2",
		},
		{name: "secret file", web: "secrets: [pin]", rest: "secrets: {pin: {file: p}}", files: files{"p": "4711-0815"}, want: "mountPath: /run/secrets/pin subPath: p", secret: "4711-0815"},
		{name: "config", web: "configs: [motd]", rest: "configs: {motd: {content: ' hello'}}", want: `motd: " hello"`},
		{name: "data directory", web: "volumes: [./data:/data]", want: "data: holds no files, and became the volume data"},
		{name: "anonymous volume", web: "volumes: [/var/lib/mysql]", want: "claimName: web-mysql"},
		{
			name: "volume size", web: "volumes: [my_data:/d]", rest: "volumes: {my_data: {}}", want: "storage: \"9Gi\"",
			options: compose.Options{VolumeSizes: map[string]resource.Quantity{"my_data": resource.MustParse("9Gi")}},
		},
		{
			name: "volumes linked through a third service", web: "volumes: [aa:/a, bb:/b]", want: "podAffinity",
			rest: "  p: {image: p:1, volumes: [aa:/a]}\n  q: {image: q:1, volumes: [bb:/b]}\nvolumes: {aa: {}, bb: {}}",
		},
		{name: "host path", web: "volumes: [/srv/x:/x]", options: compose.Options{AllowPrivileged: true}, want: "enforce: privileged"},
		{name: "capability of the baseline", web: "cap_add: [CAP_CHOWN]", want: "add: - CHOWN"},
		{name: "names that collide", rest: "  a_b: {image: a:1}\n  a-b: {image: b:1}", want: "prefix a_b.shop.svc. a-b-2.shop.svc."},
		{name: "both IP families", web: `ports: ["0.0.0.0:53:53/udp", "[::]:53:53/udp"]`, want: "protocol: UDP port: 53 targetPort: 53 selector"},
		{name: "task", web: `restart: "no"`, want: "kind: Job"},
		{name: "default of an untranslated key", web: "oom_kill_disable: false", want: "kind: Deployment"},
		{name: "labels", web: "labels: {a: b}", want: "services.web.labels: left out"},
	} {
		t.Run(r.name, func(t *testing.T) {
			got := r.run(t)
			if all := strings.Join(strings.Fields(got.git), " ") + got.notes; got.refusals != "" || !strings.Contains(all, r.want) {
				t.Errorf("want %q:\n%s%s%s", r.want, got.refusals, got.git, got.notes)
			}
			if r.secret != "" && (!strings.Contains(got.decrypted, r.secret) || strings.Contains(got.git+got.notes, r.secret)) {
				t.Errorf("%q is not encrypted:\n%s%s", r.secret, got.git, got.notes)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	type files = map[string]string
	for _, r := range []row{
		{name: "known key", web: "ulimits: {nofile: 9}", want: "compose.yaml:4: services.web.ulimits: cannot be translated\n  try: remove"},
		{name: "key that only the schema has", web: "pull_refresh_after: 1h", want: ":4: services.web.pull_refresh_after: cannot"},
		{name: "task or worker", rest: "  seed: {image: seed:1, command: seed, depends_on: [web]}", want: "services.seed.restart: the service may be a task"},
		{name: "misspelt key", web: "prots: [80]", want: "services.web.prots is an unknown key"},
		{name: "nested key", web: "volumes: [/a:/a:rshared]", want: "services.web.volumes.bind.propagation: cannot"},
		{name: "key of an override", files: files{"compose.override.yaml": "services:\n  web:\n    dns: [1.1.1.1]"}, want: "override.yaml:3: services.web.dns"},
		{name: "key of an include", rest: "include: [b.yaml]", files: files{"b.yaml": "services:\n  b: {image: b:1, dns: [1.1.1.1]}"}, want: "b.yaml:2: services.b.dns"},
		{name: "external volume", web: "volumes: [vv:/v]", rest: "volumes: {vv: {external: true}}", want: "volumes.vv.external"},
		{name: "build", rest: "  api: {build: .}", want: "--image api="},
		{name: "variable of the shell", web: "command: [$TAG]", want: ":4: ${TAG}: is not set"},
		{name: "variable in an env file", web: "env_file: e", files: files{"e": "A=${B}"}, want: "${B}: is not set"},
		{name: "broken env file", files: files{".env": `PASSWORD="hunter2`}, want: "line 1: unterminated quoted value", secret: "hunter2"},
		{name: "broken template", web: "environment: {PASSWORD: 'hunter2${'}", want: "environment.PASSWORD", secret: "hunter2"},
		{name: "crowded line", web: "command: " + strings.Repeat("${A:-b}", 1001), want: "more than 1000 variables"},
		{name: "CR line ends", files: files{".env": "A=1\rB=2\r"}, want: "LF or CRLF"},
		{name: "Latin-1", web: "env_file: e", files: files{"e": "SHOP=K\xf6ln\n"}, want: "SHOP is not UTF-8"},
		{name: "privileged", web: "privileged: true", want: "--allow-privileged"},
		{name: "capability", web: "cap_add: [NET_ADMIN]", want: "cap_add: Pod Security forbids"},
		{name: "sysctl", web: "sysctls: {net.core.somaxconn: 9}", want: "net.core.somaxconn"},
		{name: "user name", web: "user: www-data", want: `not the name "www-data"`},
		{name: "Docker's socket", web: "volumes: [/run/docker.sock:/s]", options: compose.Options{AllowPrivileged: true}, want: "no Docker daemon"},
		{name: "data in the project", web: "volumes: [./d:/d]", files: files{"d/sales.db": "\x00"}, want: "may be data"},
		{name: "Git repository", web: "volumes: [./d:/d:ro]", files: files{"d/.git/HEAD": "a"}, want: "holds a Git repository"},
		{name: "missing file", web: "volumes: [./a.conf:/a.conf]", want: "a.conf is missing"},
		{name: "large file", web: "volumes: [./a:/a:ro]", files: files{"a": strings.Repeat("a", 800<<10)}, want: "700 KiB"},
		{name: "large secret", web: "volumes: [./a.key:/a:ro]", files: files{"a.key": strings.Repeat("a", 200<<10)}, want: "an app may have 128"},
		{name: "mount inside files", web: "volumes: [./c:/c, /c/cache]", files: files{"c/a": "a"}, want: "/c/cache lies inside /c"},
		{name: "random port", web: "ports: [80]", want: "80 has no fixed port"},
		{name: "reserved port", web: "ports: ['22:22']", want: "the nodes use port 22"},
		{name: "one address", web: "ports: ['192.0.2.1:80:80']", want: "not only on 192.0.2.1"},
		{name: "port twice", web: "ports: [81:80]", rest: "  b: {image: b:1, ports: [81:80]}", want: "b publishes port 81 already"},
		{name: "name twice", web: "hostname: b", rest: "  b: {image: b:1}", want: "also names the service b"},
		{name: "alias with DNS rules", web: `networks: {default: {aliases: ["a\nlog"]}}`, want: "is not a host name"},
		{name: "image's health check", web: "healthcheck: {interval: 5s}", want: "has no test"},
		{
			name: "init container with a port", web: "depends_on: {b: {condition: service_completed_successfully}}",
			rest: "  b: {image: b:1, ports: [81:80]}", want: "services.b.ports: b becomes an init container",
		},
		{name: "misspelt --secret", options: compose.Options{Secrets: []string{"LICENSE"}}, want: `--secret names "LICENSE"`},
		{name: "namespace without Pod Security", options: compose.Options{Name: "kube-system"}, want: "cannot name an app"},
	} {
		t.Run(r.name, func(t *testing.T) {
			got := r.run(t).refusals
			if !strings.Contains(got, r.want) || (r.secret != "" && strings.Contains(got, r.secret)) {
				t.Errorf("want %q, got:\n%s", r.want, got)
			}
		})
	}
}

func TestLinksAreNotFollowed(t *testing.T) {
	dir := project(t, map[string]string{"compose.yaml": "services: {a: {image: a:1, volumes: [./c:/c:ro]}}", "c/a": "a", "private": "b"})
	checktest.NoError(t, os.Symlink("../private", filepath.Join(dir, "c", "link")))
	if got := importProject(t, compose.Options{Paths: []string{dir}}); !strings.Contains(got.refusals, "link is not a regular file") {
		t.Errorf("%+v", got)
	}
}

// FuzzImport wants refusals or manifests that parse, and a mounted file back byte for byte.
func FuzzImport(f *testing.F) {
	f.Add(string(checktest.Must(os.ReadFile("testdata/shop/compose.yaml"))), "a: b\n")
	f.Add("services: {a: {image: a, volumes: [./nginx:/n:ro], ports: [1-2:3-4], user: '1', tmpfs: [/t]}}", "\ta \n\n")
	f.Add("services: {a: {image: a, volumes: [./nginx:/n:ro]}}", "a\u0085\x7f\r\n \n")
	dir := project(f, map[string]string{".env": "TILL_VERSION=1\nDB_PW=example-only", "nginx/f": "", "seed/prices.sql": "a"})
	f.Fuzz(func(t *testing.T, text, mounted string) {
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(text), 0o600))
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, "nginx", "f"), []byte(mounted), 0o600))
		app, err := compose.Import(t.Context(), compose.Options{Paths: []string{dir}, Shell: shell})
		if refused := (repo.Findings{}); errors.As(err, &refused) {
			return
		}
		checktest.NoError(t, err)
		keys := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
		for name, content := range checktest.Must(app.Files([]string{keys.Recipient()}, time.Now())) {
			var object struct{ Data map[string]string }
			if err := yaml.Unmarshal(content, &object); err != nil {
				t.Fatalf("%s: %v\n%s", name, err, content)
			}
			if got, ok := object.Data["f"]; ok && name == "config-nginx.yaml" && got != mounted {
				t.Errorf("the file %q became %q", mounted, got)
			}
		}
	})
}
