package cli

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
)

// Each server keeps the token in a file of its own, so a person must hear of the others, with a line that works there.
func TestRotatedTokenOnTheOtherServers(t *testing.T) {
	made, err := pki.NewToken(strings.Repeat("ab", 32), pki.UserAgent, "a'b$c-secret")
	if err != nil {
		t.Fatal(err)
	}
	three := []status.Server{{Name: "n1", Here: true}, {Name: "n2"}, {Name: "n3"}}
	if said := otherServers(three[:1], true, made); said != "" {
		t.Errorf("of a site of one: %q", said)
	}
	if said := otherServers(nil, false, made); !strings.Contains(said, "if it has any") {
		t.Errorf("while nobody knows the servers: %q", said)
	}
	said := otherServers(three, true, made)
	if !strings.Contains(said, "on n2 and n3,") || !strings.Contains(said, "rotate --agent --new") {
		t.Errorf("of a site of three: %q", said)
	}
	_, line, _ := strings.Cut(said, "\n\n")
	echo, _, _ := strings.Cut(line, "|")
	file := filepath.Join(t.TempDir(), "token")
	if out, err := exec.Command("sh", "-c", echo+" >"+file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if read, err := pki.ReadToken(file); err != nil || read != made {
		t.Errorf("the line hands over another token: %v", err)
	}
}
