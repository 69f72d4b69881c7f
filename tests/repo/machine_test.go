package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// machine is a copy of the scripts beside programs that say what another machine would.
type machine struct{ dir string }

// newMachine takes its programs by name: the text of a shell script each. What they lack comes from this machine.
func newMachine(t *testing.T, programs map[string]string) machine {
	t.Helper()
	m := machine{t.TempDir()}
	tr := listTree(t)
	for _, name := range []string{"go.mod", "scripts/env.sh", "scripts/deps"} {
		m.write(t, name, strings.ReplaceAll(tr.read(name), "/etc/", m.dir+"/etc/"))
	}
	for name, text := range programs {
		m.write(t, "bin/"+name, "#!/bin/sh\n"+text+"\n")
	}
	return m
}

func (m machine) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(m.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

func (m machine) run(script string) (string, error) {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = m.dir
	cmd.Env = append(os.Environ(), "PATH="+m.dir+"/bin:/usr/bin:/bin", "GOTOOLCHAIN=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestGoOfTheMachine: the right Go asks nobody for another, one that can fetch the right one does, and all others are told what to do.
func TestGoOfTheMachine(t *testing.T) {
	wanted := regexp.MustCompile(`(?m)^toolchain go(\S+)$`).FindStringSubmatch(listTree(t).read("go.mod"))[1]
	for _, row := range []struct{ version, want string }{
		{"go" + wanted, "toolchain local"},
		{"go9.1", "toolchain local"},
		{"devel go9.2-3f5d3b1", "toolchain local"},
		{"go1.21.0", "toolchain go" + wanted},
		{"go1.24.4", "toolchain go" + wanted},
		{"go1.19.8", "Go 1.19.8 is too old to fetch that\nTry:   install Go " + wanted},
		{"", "Go is not installed"},
	} {
		programs := map[string]string{}
		if row.version != "" {
			programs["go"] = `case $2 in GOVERSION) echo "` + row.version + `";; GOHOSTARCH) echo amd64;; esac`
		}
		out, err := newMachine(t, programs).run(`. scripts/env.sh; need go build; echo "toolchain $GOTOOLCHAIN"`)
		if !strings.Contains(out, row.want) || (err == nil) != strings.HasPrefix(row.want, "toolchain") {
			t.Errorf("%q: %v, %s; want %s", row.version, err, out, row.want)
		}
	}
}

// TestPackagesStartNoDatabase: the lab needs no PostgreSQL, and the tests need its programs, not Debian's own database.
func TestPackagesStartNoDatabase(t *testing.T) {
	m := newMachine(t, map[string]string{
		"dpkg-query": "exit 1", // nothing is installed
		"sudo":       `shift; [ "$1" = true ] || exec "$@"`,
		"apt-get":    `echo "$@" >>installed; cat etc/postgresql-common/createcluster.d/* >>installed 2>/dev/null; exit 0`,
	})
	for _, row := range []struct {
		group      string
		postgresql bool
	}{{"lab", false}, {"test", true}} {
		if out, err := m.run("rm -f installed; scripts/deps " + row.group); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		installed, err := os.ReadFile(filepath.Join(m.dir, "installed"))
		if err != nil {
			t.Fatal(err)
		}
		text := string(installed)
		if !strings.Contains(text, "busybox-static") || strings.Contains(text, " postgresql") != row.postgresql || strings.Contains(text, "create_main_cluster = false") != row.postgresql {
			t.Errorf("scripts/deps %s installed: %s", row.group, text)
		}
		if left, _ := filepath.Glob(filepath.Join(m.dir, "etc/postgresql-common/createcluster.d/*")); len(left) > 0 {
			t.Errorf("left behind for whoever installs PostgreSQL later: %v", left)
		}
	}
	if up := listTree(t).read("scripts/up"); !strings.Contains(up, "\nscripts/deps lab\n") {
		t.Error("scripts/up does not install what the lab needs, and no more")
	}
}
