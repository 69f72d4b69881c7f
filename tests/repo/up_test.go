package repo_test

import (
	"strings"
	"testing"
)

func TestUpChecksTheMachineBeforeItBuilds(t *testing.T) {
	tr := listTree(t)
	for cause, programs := range map[string]map[string]string{
		"need Linux":    {"uname": "echo Darwin"},
		"need root":     {"id": "echo 1000"},
		"CAP_SYS_ADMIN": {"id": "echo 0", "unshare": "exit 1"},
	} {
		programs["apt-get"], programs["make"] = "exit 1", "exit 1"
		m := newMachine(t, programs)
		for _, name := range []string{"scripts/up", "scripts/example.sh"} {
			m.write(t, name, tr.read(name))
		}
		m.write(t, "scripts/demo", "#!/bin/sh\necho the demo runs\n")
		out, err := m.run("scripts/up --build")
		if err != nil || !strings.Contains(out, cause) || !strings.HasSuffix(out, "the demo runs\n") {
			t.Errorf("%s: %v: %s", cause, err, out)
		}
	}
}

func TestCIDoesNotSkipRealNodes(t *testing.T) {
	m := newMachine(t, map[string]string{"id": "echo 1000", "apt-get": "exit 1", "go": "echo go9.1"})
	m.write(t, "scripts/test", listTree(t).read("scripts/test"))
	out, err := m.run("CI=true scripts/test")
	if err == nil || !strings.Contains(out, "CI is set, and real nodes cannot run here") {
		t.Errorf("%v: %s", err, out)
	}
}
