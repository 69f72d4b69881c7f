package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// TestImportMatchesDockerOrSaysWhy imports each project, follows the remedy that the import prints, and plans the result.
func TestImportMatchesDockerOrSaysWhy(t *testing.T) {
	type files = map[string]string
	const proxy, api = "volumes: [./n.conf:/n.conf:ro]", "  api: {image: api:1}"
	const worker = "command: work\ndepends_on: [api]\nrestart: always\ndeploy: {restart_policy: {condition: on-failure}}"
	conf := func(line string) files { return files{"n.conf": "# proxy_pass http://api:1;\n" + line} }
	doubling := "V0=abcdefghij\n"
	for i := range 22 {
		doubling += fmt.Sprintf("V%d=$V%d$V%[2]d\n", i+1, i)
	}
	key := checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey()))).Recipient()
	for name, row := range map[string]struct {
		web, rest       string // the keys of the service web, from line 4, and what follows
		files           files
		says            string // a pattern for the first import's output
		flags, override string // the remedy: flags, or keys of web in an override file
		edits           files  // or changed files
		want            string // a pattern for the manifests, with each run of white space as one blank
	}{
		"nested data": {web: "volumes: [./data/receipts:/www:ro]", rest: "  till: {image: t:1, volumes: [./data:/data]}",
			want: "name: data readOnly: true mountPath: /www subPath: receipts"},
		"data inside copied files": {web: "volumes: [./d:/d:ro, ./d/new:/new]", files: files{"d/a": "a"},
			says: "yaml:4: d: does not show what is written to d/new; --data d", flags: "--data d", want: "subPath: seeded/files/new"},
		"written file": {web: "volumes: [./a.ini:/a]", files: files{"a.ini": "a"},
			says: "yaml:4: a.ini: .*read-only; pass --data", flags: "--data ./a.ini", want: "mountPath: /a subPath: seeded/files/a.ini"},
		"mount inside files": {web: "volumes: [./c:/c, /c/cache]", files: files{"c/a": "a"}, says: "pass --data", flags: "--data c", want: "claimName: c "},
		"binary data":        {web: "volumes: [./d:/d]", files: files{"d/a": "\x00"}, says: "--data d ", flags: "--data d", want: "claimName: d "},
		"host data":          {web: "volumes:\n- /a\n- /srv/db:/db", says: "yaml:6: .*\n.*--data /srv/db", flags: "--data /srv/db", want: "claimName: srv-db"},
		"home directory":     {web: "volumes: [~/till-db:/db]", says: "--data ~/till-db", flags: "--data ~/till-db", want: "claimName: till-db"},
		"empty directory": {web: "volumes: [./c:/c:ro]", files: files{"c/a": "a", "c/d/.gitkeep": ""},
			says: "yaml:4: c/d: an empty directory", edits: files{"c/d/README": ""}, want: "path: d/README"},
		"plain files": {web: "volumes: [./m:/m:ro]", files: files{"m/1/up.sql": "a"},
			want: `path: tree/1/up.sql .*mountPath: /m subPath: tree .*mountPath: /m/1/up.sql subPath: "1/up.sql"`},
		"Git LFS": {web: "volumes: [./a.png:/a:ro]", says: "a.png is a Git LFS pointer", edits: files{"a.png": "picture"}, want: "picture",
			files: files{"a.png": fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 7\n", 0)}},
		"image's files": {web: "volumes: [html:/www]", rest: "  a: {image: a:1, volumes: [html:/a:ro]}\nvolumes: {html: {}}",
			says: "yaml:4,5: html: starts empty.*--seed", flags: "--seed html", want: "name: seed-html image: web:1 .* - /www .* image: a:1"},
		"time zone": {web: "volumes: [/etc/localtime:/etc/localtime:ro]\ncommand: [$$TZ, '$${site}']",
			says: "yaml:4: /etc/localtime: not mounted", want: `substitute: variables .*variables: "off".*envFrom.*TZ: "\$\{timezone`},
		"proxy_pass":       {web: proxy, rest: api, files: conf("proxy_pass http://api:8080;"), says: "n.conf:2: api: .*only tcp-8080;", want: "name: api spec: ports"},
		"upstream block":   {web: proxy, rest: api, files: conf("upstream api { server api:81; } proxy_pass http://api;"), says: "only tcp-81;"},
		"default port":     {web: proxy, rest: api, files: conf("upstream u { server api; }"), says: "only tcp-80;"},
		"HAProxy":          {web: proxy, rest: api, files: conf("  server api api:82 check"), says: "only tcp-82;"},
		"UDP":              {web: proxy, rest: api, files: conf("listen 53 udp; proxy_pass api:53;"), says: "only tcp-53, udp-53;"},
		"template":         {web: proxy + "\nenvironment: {P: 83}", rest: api, files: conf("fastcgi_pass api:${P};"), says: "only tcp-83;"},
		"unknown port":     {web: proxy, rest: api, files: conf("fastcgi_pass api:${P};"), says: "n.conf:2: api: the proxy would keep"},
		"proxy's variable": {web: "command: nginx.sh\nenvironment: [TO=api:84]", rest: api, says: "yaml:5: api: .*only tcp-84;"},
		"proxy's image": {web: "command: nginx\ndepends_on: [api]\nrestart: always", rest: api, says: "yaml:5: api: web seems to be a proxy",
			edits: files{"compose.override.yaml": "services: {api: {expose: [80]}}"}, want: "name: api spec: ports"},
		"port not exposed": {web: "environment: {A_HOST: api, A_PORT: 85}", rest: "  api: {image: a:1, expose: [80]}", says: "only tcp-80, tcp-85;"},
		"ordinary client":  {web: "environment: [TO=api:84]", rest: api, want: "name: api clusterIP: None"},
		"container's name": {web: "environment: [TO=shop-api-1]", rest: api, want: "name: shop-api-1"},
		"Docker's host":    {web: "environment: [TO=host.docker.internal]", says: "yaml:4: host.docker.internal: only Docker"},
		"Docker's resolver": {web: proxy, rest: api, files: conf("resolver 127.0.0.11; proxy_pass $to;"),
			says: "n.conf:2: 127.0.0.11: .*\n  try", edits: conf("proxy_pass http://api:80;"), want: "name: api spec: ports"},
		"encrypted file": {web: proxy + "\nenvironment: [DB_PASS=checkout]", files: conf("# checkout"),
			says: "(?s)n.conf:2: encrypted because of the value of DB_PASS; --plain.*only the hub", flags: "--plain *.conf", want: "# checkout"},
		"worker": {web: worker, rest: api, says: "--worker web", flags: "--worker web", want: "Deployment metadata: name: web"},
		"task":   {web: worker, rest: api, says: "--task web", flags: "--task web", want: "kind: Job"},
		"restart policy": {web: worker, rest: api, says: "yaml:7: services.web.deploy.restart_policy.condition: .*\n.*none or any",
			override: "deploy: {restart_policy: {condition: any}}"},
		"user name":   {web: "user: unit:root", says: "--user web=", flags: "--user web=999:0", want: "runAsUser: 999"},
		"devices":     {web: "privileged: true\ndevices: [/dev/dri]", says: "--allow-privileged", flags: "--allow-privileged"},
		"unknown key": {web: "cgroup: host", says: "!reset", override: "cgroup: !reset null"},
		"random port": {web: "ports: [80]", says: `write "80:80"`, override: `ports: !override ["80:80"]`},
		"port range": {web: "ports: [1000-1200:1000-1200]", says: "replace the key with network_mode",
			override: "ports: !reset [], network_mode: host", flags: "--allow-privileged"},
		"dotted host name":  {web: "hostname: a.b", says: "aliases", override: "hostname: a, networks: {default: {aliases: [a.b]}}", want: "prefix a.b.shop"},
		"unset variable":    {web: "env_file: e", files: files{"e": "\nA=$B"}, says: "e:2: .*\n.*set B in .env", edits: files{".env": "B=b"}, want: "value: b"},
		"doubling .env":     {files: files{".env": doubling}, says: ".env: variables expand", edits: files{".env": ""}},
		"doubling env_file": {web: "env_file: e", files: files{"e": doubling}, says: "e: variables expand", edits: files{"e": ""}},
		"Compose's syntax":  {web: "command: [curl, http://a/?b]\nuser: a", says: "yaml:5: services.web.user", flags: "--user web=1", want: `a/\?b`},
	} {
		t.Run(name, func(t *testing.T) {
			root, project := t.TempDir(), filepath.Join(t.TempDir(), "shop")
			write := func(dir string, all files) {
				for name, text := range all {
					checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
					checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
				}
			}
			write(root, files{"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: s"})
			write(project, files{"compose.yaml": "services:\n  web:\n    image: web:1\n    " + strings.ReplaceAll(row.web, "\n", "\n    ") + "\n" + row.rest})
			write(project, row.files)
			command := []string{"fleet", "app", "import", project, "--hub-recipient", key, "--dir"}
			if _, out, errs := call(t, append(command, filepath.Join(t.TempDir(), "a"))...); !regexp.MustCompile(row.says).MatchString(out + errs) {
				t.Errorf("want %q:\n%s%s", row.says, out, errs)
			}
			write(project, files{"compose.override.yaml": "services: {web: {" + row.override + "}}"})
			write(project, row.edits)
			code, written, errs := call(t, slices.Concat(command, []string{filepath.Join(root, "a")}, strings.Fields(row.flags))...)
			if code != 0 {
				t.Fatalf("after the remedy:\n%s%s", written, errs)
			}
			var words []string
			for file := range strings.Lines(written) {
				words = append(words, strings.Fields(string(checktest.Must(os.ReadFile(strings.TrimSpace(file)))))...)
			}
			if got := strings.Join(words, " "); !regexp.MustCompile(row.want).MatchString(got) {
				t.Errorf("want %q:\n%s", row.want, got)
			}
			if code, out, errs := call(t, "fleet", "plan", root); code != 0 || strings.Contains(out, "warning") {
				t.Errorf("plan:\n%s%s", out, errs)
			}
		})
	}
}
