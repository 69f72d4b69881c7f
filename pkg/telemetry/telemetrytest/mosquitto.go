package telemetrytest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

// Mosquitto runs Debian's broker and its clients.
type Mosquitto struct {
	// Root is where the packages are unpacked, and LibraryPath the LD_LIBRARY_PATH of their programs.
	Root, LibraryPath string
	// Enter precedes each command, to run it in another network.
	Enter []string

	t testing.TB
}

// FindMosquitto skips the test if the packages have not been unpacked.
func FindMosquitto(t testing.TB) Mosquitto {
	t.Helper()
	root := os.Getenv("ATOLL_MOSQUITTO")
	if root == "" {
		t.Skip("needs ATOLL_MOSQUITTO, a directory with Debian's mosquitto unpacked; `scripts/soak mqtt` makes one")
	}
	libraries := checktest.Must(filepath.Glob(root + "/usr/lib/*-linux-gnu"))
	if len(libraries) == 0 {
		t.Fatalf("%s holds no unpacked packages", root)
	}
	triplet := filepath.Base(libraries[0])
	// The host's C library must win over the unpacked one.
	path := fmt.Sprintf("/lib/%[1]s:%[2]s/lib/%[1]s:%[2]s/usr/lib/%[1]s", triplet, root)
	return Mosquitto{Root: root, LibraryPath: path, t: t}
}

// Command prepares mosquitto or a client such as mosquitto_pub, with line-buffered output.
func (m Mosquitto) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	dir := "/usr/bin/"
	if program == "mosquitto" {
		dir = "/usr/sbin/"
	}
	argv := slices.Concat(m.Enter, []string{"stdbuf", "-oL", m.Root + dir + program}, args)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+m.LibraryPath)
	return cmd
}

// Passwords returns the content of a password_file for pairs of a user and a password.
func (m Mosquitto) Passwords(pairs ...string) string {
	m.t.Helper()
	var clear string
	for pair := range slices.Chunk(pairs, 2) {
		clear += pair[0] + ":" + pair[1] + "\n"
	}
	path := m.File(clear)
	if out, err := m.Command(m.t.Context(), "mosquitto_passwd", "-U", path).CombinedOutput(); err != nil {
		m.t.Fatalf("mosquitto_passwd: %v: %s", err, out)
	}
	return string(checktest.Must(os.ReadFile(path)))
}

// File writes a temporary file, and returns the path.
func (m Mosquitto) File(content string) string {
	m.t.Helper()
	path := filepath.Join(m.t.TempDir(), "file")
	checktest.NoError(m.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// Process is a running program.
type Process struct {
	// Stop ends the program in an orderly way, and waits for it. The test's cleanup calls Stop too.
	Stop func()

	mu     sync.Mutex
	output strings.Builder
}

// Write collects the program's output.
func (p *Process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(data)
}

// Output returns what the program has printed so far.
func (p *Process) Output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String()
}

// Start runs a command until the test ends.
func (m Mosquitto) Start(cmd *exec.Cmd) *Process {
	m.t.Helper()
	p := &Process{}
	cmd.Stdout, cmd.Stderr = p, p
	checktest.NoError(m.t, cmd.Start())
	p.Stop = sync.OnceFunc(func() { _, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() })
	m.t.Cleanup(p.Stop)
	return p
}

// Broker starts a broker with a configuration, and returns when the broker listens.
func (m Mosquitto) Broker(config string) *Process {
	m.t.Helper()
	// Started as root, mosquitto would become a user that cannot read the test's files.
	p := m.Start(m.Command(m.t.Context(), "mosquitto", "-c", m.File("user root\nmax_queued_messages 0\n"+config)))
	checktest.Eventually(m.t, "mosquitto", func() bool {
		if strings.Contains(p.Output(), "Error") {
			m.t.Fatal(p.Output())
		}
		return strings.Contains(p.Output(), " running")
	})
	return p
}

// Forwarded is a message at the broker beside the hub.
type Forwarded struct{ Topic, Payload, ID string }

// Collect subscribes to every topic with a persistent session, and returns a function that lists what has arrived. args
// say where the broker is and how to log in.
func (m Mosquitto) Collect(args ...string) func() []Forwarded {
	m.t.Helper()
	args = append(slices.Clone(args), "-V", "5", "-q", "1", "-c", "-i", "collector", "-x", "3600", "-t", "#")
	if out, err := m.Command(m.t.Context(), "mosquitto_sub", append(args, "-E")...).CombinedOutput(); err != nil {
		m.t.Fatalf("mosquitto_sub: %v: %s", err, out)
	}
	p := m.Start(m.Command(m.t.Context(), "mosquitto_sub", append(args, "-F", "%t|%p|%P")...))
	return func() (all []Forwarded) {
		for line := range strings.Lines(p.Output()) {
			if fields := strings.Split(line, "|"); len(fields) == 3 && strings.HasSuffix(line, "\n") {
				id, _, _ := strings.Cut(strings.TrimPrefix(fields[2], "atoll-id:"), " ")
				all = append(all, Forwarded{fields[0], fields[1], id})
			}
		}
		return all
	}
}
