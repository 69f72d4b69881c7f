package fleet_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// Each block runs in a new shell, so that the test can act between blocks. The reader has one shell, so the variables
// and the directory are carried over in a file.
const (
	readerOutput = "/home/output"
	resumeShell  = "exec >" + readerOutput + " 2>&1\nset -aeu -o pipefail\n. /home/shell\n"
	suspendShell = "\n{ export -p; echo \"cd $PWD\"; } >/home/shell\n"
)

var printedInstall = regexp.MustCompile(`(?m)^ *curl .*/install\.sh .*\n`)

// pageSection is a second-level heading of a page, with the shell blocks below it.
type pageSection struct {
	title  string
	blocks []string
}

// sectionsWithCommands leaves out the sections that have no shell block.
func sectionsWithCommands(t *testing.T, path string) (sections []pageSection) {
	t.Helper()
	page, err := os.ReadFile(path)
	noError(t, err)
	for text := range strings.SplitSeq(string(page), "\n## ") {
		var s pageSection
		s.title, _, _ = strings.Cut(text, "\n")
		for _, block := range shellBlock.FindAllStringSubmatch(text, -1) {
			s.blocks = append(s.blocks, block[1])
		}
		if len(s.blocks) > 0 {
			sections = append(sections, s)
		}
	}
	return sections
}

// manualReader follows a page of the manual on the quick start's machine.
type manualReader struct {
	t       *testing.T
	machine *lab.Node
	blocks  []string // of the current section, yet to run
}

// newManualReader returns a reader who has completed the quick start, and has installed the tutorial's tools.
func newManualReader(t *testing.T, machine *lab.Node) *manualReader {
	t.Helper()
	noError(t, machine.PowerOn(t.Context()))
	prepareReadersMachine(t, machine)
	for _, name := range []string{"skopeo", "age-keygen"} {
		program, err := exec.LookPath(name)
		if err != nil {
			t.Fatalf("%s is missing: scripts/deps test", name)
		}
		copyWithLibraries(t, machine, program)
	}
	r := &manualReader{t: t, machine: machine}
	r.copyFile("/etc/containers/policy.json", "/etc/containers/policy.json")
	noError(t, machine.WriteFile("/home/shell", nil, 0o600))
	r.shell("mkdir -p /var/tmp\n" + quickStartScript(t, machine)) // skopeo unpacks archives in /var/tmp
	return r
}

// linkShell gives a lab node the /bin/sh that the uninstall scripts and Git's credential helpers need.
func linkShell(t *testing.T, n *lab.Node) {
	t.Helper()
	_, err := onNode(t, n, "sh", "-c", "mkdir -p /bin && ln -sf /lab/bin/sh /bin/sh")
	noError(t, err)
}

func (r *manualReader) copyFile(onHost, onMachine string) {
	r.t.Helper()
	data, err := os.ReadFile(onHost)
	noError(r.t, err)
	noError(r.t, r.machine.WriteFile(onMachine, data, 0o644))
}

// follow fails unless steps runs every block of a section.
func (r *manualReader) follow(s pageSection, steps func()) {
	r.t.Helper()
	r.t.Logf("%s === %s", time.Now().UTC().Format(time.TimeOnly), s.title)
	r.blocks = s.blocks
	if steps != nil {
		steps()
	}
	if len(r.blocks) > 0 {
		r.t.Fatalf("the test does not run this block of %q:\n%s", s.title, r.blocks[0])
	}
}

func (r *manualReader) nextBlock() (block string) {
	r.t.Helper()
	if len(r.blocks) == 0 {
		r.t.Fatal("the section has fewer blocks than the test runs")
	}
	block, r.blocks = r.blocks[0], r.blocks[1:]
	return block
}

// run runs the next block, whose output must match the patterns.
func (r *manualReader) run(patterns ...string) string {
	r.t.Helper()
	out := r.shell(r.nextBlock())
	expectMatch(r.t, out, patterns...)
	return out
}

// edit runs the next block, which has values for the reader to edit, and replaces them with the lab's.
func (r *manualReader) edit(format string, values ...any) {
	r.t.Helper()
	r.shell(r.nextBlock() + fmt.Sprintf(format, values...))
}

func (r *manualReader) shell(script string) string {
	r.t.Helper()
	return r.start(script)()
}

// start begins a script. The function that it returns waits for the script to succeed, and gives its output.
func (r *manualReader) start(script string) (wait func() string) {
	r.t.Helper()
	noError(r.t, r.machine.WriteFile(readerOutput, nil, 0o600))
	began, done := time.Now(), make(chan error, 1)
	go func() {
		ctx, cancel := lab.Within(8*time.Minute, "a block of the manual")
		defer cancel()
		_, err := r.machine.Exec(ctx, "sh", "-c", resumeShell+script+suspendShell)
		done <- err
	}()
	return func() string {
		r.t.Helper()
		err := <-done
		out := r.output()
		first, _, _ := strings.Cut(script, "\n")
		r.t.Logf("$ %s ... (%s)\n%s", first, time.Since(began).Round(time.Second), tail(out, 30))
		noError(r.t, err)
		return out
	}
}

// output returns what the latest script has printed so far.
func (r *manualReader) output() string {
	r.t.Helper()
	out, err := r.machine.ReadFile(readerOutput)
	noError(r.t, err)
	return string(out)
}

// awaitInstallCommand returns the command that the latest script prints for blank machines.
func (r *manualReader) awaitInstallCommand() (command string) {
	r.t.Helper()
	eventually(r.t, time.Minute, "the install command", func() error {
		if command = printedInstall.FindString(r.output()); command == "" {
			return fmt.Errorf("the output is:\n%s", r.output())
		}
		return nil
	})
	return command
}

// install makes machines blank, copies the hub's CA to them, and runs an install command on one after the other.
func (r *manualReader) install(command string, nodes ...*lab.Node) {
	r.t.Helper()
	ctx, cancel := lab.Within(8*time.Minute, "the install command")
	defer cancel()
	ca, err := r.machine.ReadFile("/home/.config/atoll/hub-ca.crt")
	noError(r.t, err)
	for _, n := range nodes {
		noError(r.t, n.Blank(ctx))
		noError(r.t, n.PowerOn(ctx))
		blankBox(r.t, n, os.DevNull)
		noError(r.t, n.WriteFile("/usr/bin/sudo", []byte(labSudo), 0o755))
		noError(r.t, n.WriteFile("/home/hub-ca.crt", ca, 0o644))
		out, err := n.Exec(ctx, "sh", "-c", "exec 2>&1\nset -e -o pipefail\ncd /home\n"+command)
		r.t.Logf("on %s:\n%s", n.Hostname(), out)
		noError(r.t, err)
	}
}

// buildImages runs the next block on the host, because a lab node has no Go toolchain. The lab cannot reach Docker Hub
// either, so Debian's PostgreSQL stands for the page's image.
func (r *manualReader) buildImages() {
	r.t.Helper()
	root, err := lab.Repository()
	noError(r.t, err)
	dir := r.t.TempDir()
	storage := filepath.Join(dir, "storage.conf")
	noError(r.t, os.WriteFile(storage, fmt.Appendf(nil, "[storage]\ndriver = 'vfs'\ngraphroot = '%s/graph'\nrunroot = '%[1]s/run'\n", dir), 0o600))
	const postgres = `container=$(buildah from oci-archive:database.tar)
buildah config --entrypoint '["/bin/start-postgres"]' "$container"
buildah commit "$container" "oci-archive:$CHECKOUT/out/postgres.tar"`
	cmd := exec.CommandContext(r.t.Context(), "sh", "-euc", r.nextBlock()+postgres)
	cmd.Dir = filepath.Dir(databaseImage(r.t))
	cmd.Env = append(os.Environ(), "CHECKOUT="+root, "CONTAINERS_STORAGE_CONF="+storage)
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("build the images: %v\n%s", err, out)
	}
	for _, archive := range []string{"/out/till.tar", "/out/postgres.tar"} {
		r.copyFile(root+archive, quickStartCheckout+archive)
	}
}
