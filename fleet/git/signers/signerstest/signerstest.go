// Package signerstest makes signing keys with the real ssh-keygen and gpg.
package signerstest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
)

// Home is a directory for keys, with a gpg agent of its own.
type Home struct {
	t   testing.TB
	Dir string
}

// New also sets GNUPGHOME for the test, so that git finds the keys.
func New(t testing.TB) *Home {
	t.Helper()
	needtest.Tools(t, "gpg", "gpg-agent", "gpgconf", "ssh-keygen")
	h := &Home{t, checktest.Must(os.MkdirTemp("", "keys"))} // t.TempDir may be too long for the agent's socket
	t.Setenv("GNUPGHOME", h.Dir)
	t.Cleanup(func() {
		h.Run("", "gpgconf", "--homedir", h.Dir, "--kill", "all")
		checktest.NoError(t, os.RemoveAll(h.Dir))
	})
	return h
}

// Run runs a command in the directory, and returns its standard output.
func (h *Home) Run(input string, command ...string) string {
	h.t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = h.Dir, strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		h.t.Fatalf("%s: %v (scripts/deps test installs the tools)\n%s", command, err, &stderr)
	}
	return string(out)
}

// GPG runs gpg without prompts.
func (h *Home) GPG(input string, args ...string) string {
	h.t.Helper()
	return h.Run(input, append([]string{"gpg", "--homedir", h.Dir, "--batch", "--no-tty", "--armor", "--pinentry-mode=loopback", "--passphrase="}, args...)...)
}

// SSHKey makes a key with the comment NAME@example.com, and returns the path of its private half and its public line.
func (h *Home) SSHKey(name, algorithm string) (path, public string) {
	h.t.Helper()
	path = filepath.Join(h.Dir, name)
	h.Run("", "ssh-keygen", "-q", "-t", algorithm, "-N", "", "-C", name+"@example.com", "-f", path)
	return path, string(checktest.Must(os.ReadFile(path + ".pub")))
}

// PGPKey makes a key for NAME@example.com, and returns its fingerprint. usage and expiry are those of gpg.
func (h *Home) PGPKey(name, algorithm, usage, expiry string) string {
	h.t.Helper()
	status := h.GPG("", "--status-fd=1", "--quick-generate-key", name+"@example.com", algorithm, usage, expiry)
	return regexp.MustCompile(`KEY_CREATED \w (\w+)`).FindStringSubmatch(status)[1]
}

// Write stores a file in the directory, and returns its path.
func (h *Home) Write(name, content string) string {
	h.t.Helper()
	path := filepath.Join(h.Dir, name)
	checktest.NoError(h.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}
